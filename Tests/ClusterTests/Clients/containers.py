"""Runs the image's default command, the compose file and the Testcontainers example without a container engine.

    unshare --net --mount python3 containers.py MILLRACE

This process is the host. A container is a network and PID namespace, with a TCP proxy for each published port.
"""

import contextlib
import itertools
import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
import types
from pathlib import Path

import confluent_kafka
import confluent_kafka.admin

DEPLOY = Path(__file__).resolve().parents[3] / "Deploy"
NUMBERS = itertools.count(1)


def shell(command, text=""):
    return subprocess.run(command, shell=True, check=True, text=True, input=text, stdout=subprocess.PIPE).stdout


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def copy(source, destination):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            destination.sendall(data)
    with contextlib.suppress(OSError):
        destination.shutdown(socket.SHUT_RDWR)


def forward(server, address):
    with server, contextlib.suppress(OSError):
        while True:
            client, _ = server.accept()
            try:
                broker = socket.create_connection(address)
            except OSError:
                client.close()
                continue
            background(copy, client, broker)
            background(copy, broker, client)


class Container:
    """Runs `command` as process 1. `ports` maps the host's ports to the container's, and `volume` names its data."""

    def __init__(self, command, ports, volume, **environment):
        self.command, self.ports, self.volume = command, ports, Path(volume).resolve()
        self.environment = os.environ | environment

    def relocated(self, command):
        return [re.sub("/var/lib/millrace|/tmp", str(self.volume), word) for word in command]

    def __enter__(self):
        self.volume.mkdir(exist_ok=True)
        # /proc is still the host's, so it has the process ID by which the host knows process 1.
        start = 'read pid _ </proc/self/stat && echo $pid && read _ && mount -t proc proc /proc && exec "$@" >&2'
        self.process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--pid", "--kill-child",
             "sh", "-c", start, "sh", *self.relocated(self.command)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, env=self.environment)
        self.pid, number = int(self.process.stdout.readline()), next(NUMBERS)
        self.host = f"172.17.{number}.2"
        shell("ip -batch -", f"""link add name veth{number} type veth peer name eth0 netns {self.pid}
            address add 172.17.{number}.1/24 dev veth{number}
            link set veth{number} up""")
        shell(f"nsenter --target {self.pid} --net ip -batch -", f"""address add {self.host}/24 dev eth0
            link set eth0 up
            link set lo up""")
        self.servers = [socket.create_server(("127.0.0.1", port)) for port in self.ports]
        for server, port in zip(self.servers, self.ports.values()):
            background(forward, server, (self.host, port))
        self.process.stdin.write(b"\n")
        return self

    def __exit__(self, *_):
        for server in self.servers:
            server.shutdown(socket.SHUT_RDWR)
        os.kill(self.pid, signal.SIGTERM)
        assert self.process.wait(60) == 0

    def exec(self, command):
        result = subprocess.run(
            ["nsenter", "--target", str(self.pid), "--net", *self.relocated(command)],
            env=self.environment, stdout=subprocess.PIPE, text=True)
        return result.returncode, result.stdout

    def wait_until_healthy(self, check=("curl", "--silent", "--fail", "http://127.0.0.1:9092/readyz")):
        deadline = time.monotonic() + 90
        while self.exec(check)[0] != 0:
            assert self.process.poll() is None and time.monotonic() < deadline, "the container is not healthy"
            time.sleep(0.1)


class DockerContainer(Container):
    """The part of Testcontainers' class that the example uses."""

    def __init__(self, image, entrypoint):
        super().__init__([entrypoint], {}, "testcontainers")

    def with_command(self, command):
        self.command += command
        return self

    def with_exposed_ports(self, port):
        self.ports[self.get_exposed_port(port)] = port
        return self

    def get_container_host_ip(self):
        return "localhost"

    def get_exposed_port(self, port):
        return port + 21000

    def get_logs(self):
        return "see standard error"


def array(file, key):
    """Returns the JSON array that follows `key` in a file of Deploy."""
    text = (DEPLOY / file).read_text().replace("\\\n", "")
    return json.JSONDecoder().raw_decode(text, text.index(key + " [") + len(key) + 1)[0]


def check_clients(topic, *addresses):
    """Checks the advertised addresses, then produces with Kafka's protocol and consumes with gRPC at every broker."""
    settings = {"bootstrap.servers": addresses[0], "log_level": 0}
    shell(f"millrace topic create {topic} --partitions 3 --bootstrap {addresses[0]}")
    brokers = confluent_kafka.admin.AdminClient(settings).list_topics(timeout=60).brokers.values()
    assert {f"{broker.host}:{broker.port}" for broker in brokers} == set(addresses), brokers
    producer = confluent_kafka.Producer(settings | {"enable.idempotence": True})
    for partition in range(3):
        producer.produce(topic, "x", partition=partition)
    assert producer.flush(60) == 0
    assert shell(f"millrace consume {topic} --from-beginning --exit-at-end --bootstrap {addresses[0]}") == "x\n" * 3


def default_command_serves_the_host_and_resumes_at_another_port():
    command = array("Containerfile", "ENTRYPOINT") + array("Containerfile", "CMD")
    with Container(command, {9092: 9092}, "default") as container:
        container.wait_until_healthy()
        check_clients("first", "127.0.0.1:9092")
    with Container(command, {29092: 9092}, "default", MILLRACE_ADVERTISE="127.0.0.1:29092") as container:
        container.wait_until_healthy()
        check_clients("second", "127.0.0.1:29092")
        inside = "millrace consume first --from-beginning --exit-at-end --bootstrap 127.0.0.1:18092"
        assert container.exec(inside.split()) == (0, "x\n" * 3)


def compose_file_serves_the_host_and_other_containers():
    ports = range(9092, 9095)
    assert array("compose.yaml", "ports:") == ["127.0.0.1:9092-9094:9092-9094"]
    with Container(["millrace", *array("compose.yaml", "command:")], dict(zip(ports, ports)), "compose") as container:
        Path("hosts").write_text(f"127.0.0.1 localhost\n{container.host} millrace\n")
        shell("mount --bind hosts /etc/hosts")
        container.wait_until_healthy(array("compose.yaml", "test:")[1:])
        check_clients("host", *(f"127.0.0.1:{port}" for port in ports))
        check_clients("network", *(f"millrace:{port + 1000}" for port in ports))


def testcontainers_example_serves_the_mapped_port():
    sys.modules["testcontainers.core.container"] = types.SimpleNamespace(DockerContainer=DockerContainer)
    example = {}
    exec(re.search("```python\n(.*?)```", (DEPLOY / "containers.md").read_text(), re.DOTALL)[1], example)
    with example["millrace"]() as address:
        check_clients("mapped", address)


if __name__ == "__main__":
    for kind in "net", "mnt":
        own, parent = (os.readlink(f"/proc/{pid}/ns/{kind}") for pid in (os.getpid(), os.getppid()))
        assert own != parent, "this script changes the network and /etc/hosts; run it with unshare --net --mount"
    Path("bin").mkdir()
    Path("bin/millrace").symlink_to(Path(sys.argv[1]).resolve())
    os.environ["PATH"] = f"{Path('bin').resolve()}:{os.environ['PATH']}:/usr/sbin"
    os.environ["no_proxy"] = "*"
    shell("ip link set lo up")
    default_command_serves_the_host_and_resumes_at_another_port()
    compose_file_serves_the_host_and_other_containers()
    testcontainers_example_serves_the_mapped_port()
