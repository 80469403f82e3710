"""A cluster with all security features enabled, its certificates, and a token issuer.

Nodes exit when their standard input closes, so they never outlive this process.
"""

import base64
import http.client
import http.server
import json
import os
import random
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

HOST = "127.0.0.1"
CONTROLLER, BROKERS = 9, [1, 2, 3]


def eventually(what, condition, patience=60):
    end = time.monotonic() + patience
    while not condition():
        assert time.monotonic() < end, f"timed out waiting until {what}"
        time.sleep(0.05)


def free_ports():
    """Finds free ports below the ephemeral range."""
    for port in random.sample(range(10000, 30000), 1000):
        with socket.socket() as probe:
            try:
                probe.bind((HOST, port))
            except OSError:
                continue
        yield port


def openssl(arguments, data=None):
    return subprocess.run(["openssl", *arguments.split()], input=data, capture_output=True, check=True).stdout


def certify(name, subject, authority="ca", days=365):
    """Creates NAME.pem and NAME.key; without `authority`, they form a new CA."""
    signed = (f"-CA {authority}.pem -CAkey {authority}.key -addext basicConstraints=CA:FALSE"
              f" -addext subjectAltName=IP:{HOST}") if authority else ""
    openssl(f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days {days} -subj {subject}"
            f" -keyout {name}.key -out {name}.pem {signed}")


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def basic(user, password=None):
    return "Basic " + base64.b64encode(f"{user}:{password or user + '-password'}".encode()).decode()


class Issuer:
    """Signs tokens, and serves its key over HTTPS."""

    def __init__(self):
        openssl("genrsa -out issuer.key 2048")
        modulus = bytes.fromhex(openssl("rsa -in issuer.key -noout -modulus").decode().split("=")[1])
        keys = json.dumps({"keys": [{"kty": "RSA", "kid": "1", "n": base64url(modulus), "e": "AQAB"}]})

        class Page(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.wfile.write(f"HTTP/1.1 200 OK\r\ncontent-length: {len(keys)}\r\n\r\n{keys}".encode())

        server = http.server.ThreadingHTTPServer((HOST, 0), Page)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("node.pem", "node.key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.address = f"https://{HOST}:{server.server_port}/keys"

    def token(self, user, **claims):
        claims = {"sub": user, "aud": "millrace", "exp": time.time() + 600} | claims
        text = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        return text + "." + base64url(openssl("dgst -sha256 -sign issuer.key", text.encode()))


class SecuredCluster:
    """One controller and, by default, three brokers in the current directory; nodes use the listener SSL."""

    def __init__(self, binary, brokers=BROKERS, **settings):
        self.binary, self.brokers, self.nodes, self.commands = binary, brokers, {}, []
        certify("ca", "/CN=authority", None)
        certify("node", "/CN=node")
        certify("admin", "/O=Example/CN=Admin")
        Path("secret").touch(0o600)
        Path("secret").write_text("a-secret-of-this-cluster\n")
        self.issuer = Issuer()
        ports = free_ports()
        self.ports = {
            node: {name: next(ports) for name in ("SSL", "SASL_SSL", "PLAINTEXT")}
            for node in [CONTROLLER, *brokers]}
        for node, listeners in self.ports.items():
            values = {
                "node.id": node, "process.roles": self.role(node), "log.dirs": Path(f"data-{node}").resolve(),
                "listeners": ",".join(f"{name}://{HOST}:{port}" for name, port in listeners.items()),
                "controller.quorum.bootstrap.servers": self.address("SSL", CONTROLLER),
                "ssl.certificate.location": "node.pem", "ssl.key.location": "node.key",
                "ssl.ca.location": "ca.pem", "ssl.client.auth": "requested",
                "ssl.principal.mapping.rules": "RULE:CN=([^,]*).*/$1/L", "cluster.secret.file": "secret",
                "audit.log.file": f"{node}.audit",
                "authorization": "enforce", "super.users": "User:admin", "offsets.topic.num.partitions": 3,
                "sasl.oauthbearer.jwks.endpoint.url": self.issuer.address,
                "sasl.oauthbearer.jwks.ca.location": "ca.pem", "sasl.oauthbearer.expected.audience": "kafka, millrace",
            } | settings
            Path(f"{node}.properties").write_text("".join(f"{key}={value}\n" for key, value in values.items()))
            subprocess.run(
                [binary, "storage", "format", "--config", f"{node}.properties", "--cluster-id", "secured",
                 *(["--standalone"] if node == CONTROLLER else [])], check=True, stdout=subprocess.DEVNULL)

    def __enter__(self):
        for node in self.ports:
            self.start(node)
        return self

    def __exit__(self, kind, *_):
        ended = [node for node, process in self.nodes.items() if process.poll() is not None]
        for process in [*self.nodes.values(), *self.commands]:
            process.kill()
            process.wait()
        if kind or ended:
            for node in self.nodes:
                print(f"--- node {node}\n{self.log(node)[-1500:]}")
        assert not ended, f"the nodes {ended} have exited"

    @staticmethod
    def role(node):
        return "controller" if node >= CONTROLLER else "broker"

    def start(self, node):
        self.nodes[node] = subprocess.Popen(
            [self.binary, self.role(node), "--config", f"{node}.properties", "--parent-pipe", "0"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=open(f"{node}.log", "a"))
        assert b"is ready" in self.nodes[node].stdout.readline(), self.log(node)

    def add_observer(self, node):
        """Starts another controller, which is not a voter."""
        text = Path(f"{CONTROLLER}.properties").read_text()
        self.ports[node] = dict(zip(self.ports[CONTROLLER], free_ports()))
        values = dict(line.split("=", 1) for line in text.splitlines()) | {
            "node.id": node, "log.dirs": Path(f"data-{node}").resolve(), "audit.log.file": f"{node}.audit",
            "listeners": ",".join(f"{name}://{HOST}:{port}" for name, port in self.ports[node].items())}
        Path(f"{node}.properties").write_text("".join(f"{key}={value}\n" for key, value in values.items()))
        subprocess.run(
            [self.binary, "storage", "format", "--config", f"{node}.properties", "--cluster-id", "secured",
             "--no-initial-controllers"], check=True, stdout=subprocess.DEVNULL)
        self.start(node)

    def restart(self, node):
        self.nodes[node].terminate()
        assert self.nodes[node].wait(60) == 0
        self.start(node)

    def log(self, *nodes):
        return "".join(Path(f"{node}.log").read_text() for node in nodes or self.nodes)

    def audit(self, **fields):
        """The lines of all audit logs that have these fields."""
        lines = [line for node in self.nodes for line in Path(f"{node}.audit").read_text().split("\n")[:-1]]
        return [event for event in map(json.loads, lines) if fields.items() <= event.items()]

    def address(self, listener, node=1):
        return f"{HOST}:{self.ports[node][listener]}"

    def begin(self, arguments, user=None, **streams):
        """Starts a command as a user with a password, or as the super user with a certificate."""
        brokers = ",".join(self.address("SASL_SSL" if user else "SSL", node) for node in self.brokers)
        proof = f"--login {user}" if user else "--cert admin.pem --cert-key admin.key"
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        self.commands.append(subprocess.Popen(
            [self.binary, *f"{arguments} --bootstrap {brokers} --ca ca.pem {proof}".split()], text=True,
            env=os.environ | {"MILLRACE_PASSWORD": f"{user}-password"}, **(pipes | streams)))
        return self.commands[-1]

    def run(self, arguments, user=None, text="", code=0):
        """Runs a command; returns its standard output, or its standard error if it is expected to fail."""
        process = self.begin(arguments, user)
        output, errors = process.communicate(text, 90)
        assert process.returncode == code, f"{arguments}: {process.returncode} {output} {errors}"
        return output if code == 0 else output + errors

    def add_user(self, name, *rules):
        self.run(f"user create {name}", text=f"{name}-password\n")
        for rule in rules:
            self.run(f"acl add --user {name} {rule}")

    def connect(self, listener, node=1, certificate=None):
        plain = socket.create_connection((HOST, self.ports[node][listener]), 30)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if listener == "PLAINTEXT":
            return plain
        context = ssl.create_default_context(cafile="ca.pem")
        # The CA is created with OpenSSL's defaults, which strict verification in newer Pythons rejects.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if certificate:
            context.load_cert_chain(f"{certificate}.pem", f"{certificate}.key")
        return context.wrap_socket(plain, server_hostname=HOST)

    def open(self, path, body=None, authorization=None, listener="SASL_SSL", node=1, certificate=None, headers=()):
        """Calls a method in JSON, or gets a page if there is no body."""
        connection = http.client.HTTPConnection(HOST)
        connection.sock = self.connect(listener, node, certificate)
        fields = {"content-type": "application/json", **dict(headers)}
        if authorization:
            fields["authorization"] = authorization
        connection.request(
            "GET" if body is None else "POST", path if path[0] == "/" else "/millrace.v1." + path,
            None if body is None else json.dumps(body), fields)
        return connection.getresponse()

    def call(self, *arguments, **options):
        answer = self.open(*arguments, **options)
        return answer.status, answer.read().decode()

    def kafka(self, user, mechanism="SCRAM-SHA-256"):
        """Returns the librdkafka settings for a user."""
        return {
            "bootstrap.servers": self.address("SASL_SSL"), "security.protocol": "SASL_SSL",
            "ssl.ca.location": "ca.pem", "sasl.mechanism": mechanism, "sasl.username": user,
            "sasl.password": f"{user}-password", "log_level": 0}
