"""An unsecured cluster, and clients that generate load.

Nodes exit when their standard input closes, so they never outlive this process.
"""

import http.client
import json
import os
import random
import subprocess
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
BINARY = str(Path(os.environ["MILLRACE_TEST_BINARY"]).resolve())

sys.path.append(str(ROOT / "Tests/ClusterTests/Security"))
from secured import HOST, SecuredCluster, base64url, eventually, free_ports  # noqa: E402, F401


class Refused(Exception):
    """An RPC returned an error."""


class Cluster:
    """A cluster in the current directory; controller ids start at 1001 and broker ids at 1."""

    def __init__(self, controllers, brokers):
        self.controllers = list(range(1001, 1001 + controllers))
        self.ports = dict(zip([*self.controllers, *range(1, brokers + 1)], free_ports()))
        self.nodes = {}
        voters = ",".join(f"{node}@{self.address(node)}:{self.random_id()}" for node in self.controllers)
        for node in self.ports:
            # Long sessions keep a slow machine from fencing brokers. Only the test moves partitions.
            settings = {
                "node.id": node, "process.roles": self.role(node), "log.dirs": Path(f"data-{node}").resolve(),
                "listeners": f"PLAINTEXT://{self.address(node)}", "num.network.threads": 1,
                "controller.quorum.bootstrap.servers": ",".join(map(self.address, self.controllers)),
                "offsets.topic.num.partitions": 2, "auto.balance.enable": "false", "broker.session.timeout.ms": 20000,
            } | ({} if node in self.controllers else {"broker.rack": f"r{node}"})
            Path(f"{node}.properties").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            subprocess.run(
                [BINARY, "storage", "format", "--config", f"{node}.properties", "--cluster-id", "console",
                 *(["--initial-controllers", voters] if node in self.controllers else [])],
                check=True, stdout=subprocess.DEVNULL)

    def __enter__(self):
        try:
            self.start(*self.ports)
        except BaseException:
            self.__exit__(True)
            raise
        return self

    def __exit__(self, kind, *_):
        for node in list(self.nodes):
            self.kill(node)
            if kind:
                print(f"--- node {node}\n{Path(f'{node}.log').read_text()[-1000:]}")

    @staticmethod
    def random_id():
        """Returns a random 16-byte id in text form. The fixed first byte avoids a leading dash."""
        return base64url(b"\x10" + os.urandom(15))

    def role(self, node):
        return "controller" if node in self.controllers else "broker"

    def address(self, node=1):
        return f"{HOST}:{self.ports[node]}"

    def start(self, *nodes):
        for node in nodes:
            with open(f"{node}.log", "a") as log:
                self.nodes[node] = subprocess.Popen(
                    [BINARY, self.role(node), "--config", f"{node}.properties", "--parent-pipe", "0"],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        for node in nodes:
            assert b"is ready" in self.nodes[node].stdout.readline(), f"node {node} did not start"

    def kill(self, node):
        process = self.nodes.pop(node)
        process.kill()
        process.wait()

    def open(self, method, request):
        connection = http.client.HTTPConnection(HOST, self.ports[1], timeout=90)
        connection.request(
            "POST", f"/millrace.v1.{method}", json.dumps(request), {"content-type": "application/json"})
        return connection, connection.getresponse()

    def call(self, method, **request):
        """Calls a method on broker 1, retrying retriable errors for up to a minute."""
        end = time.monotonic() + 60
        while True:
            connection, response = self.open(method, request)
            answer = json.loads(response.read())
            connection.close()
            if response.status == 200:
                return answer
            if not answer.get("details", [{}])[0].get("debug", {}).get("retriable") or time.monotonic() > end:
                raise Refused(f"{method}: {answer}")
            time.sleep(0.1)

    def topic(self, name):
        """The metadata of a topic, or None if there is none."""
        topic = self.call("Broker/Metadata", topics=[name])["topics"][0]
        return None if "error" in topic else topic

    def create(self, name, partitions=1, **configs):
        configs = {key.replace("_", "."): value for key, value in configs.items()}
        self.call("Admin/CreateTopic", name=name, partitions=partitions, configs=configs, requestId=self.random_id())
        eventually(f"{name} is known", lambda: self.topic(name))
        for partition in range(partitions):
            self.call("Broker/ListOffsets", topic=name, partition=partition, latest=True)

    def produce(self, topic, partition, records):
        answer = self.call("Broker/Produce", topic=topic, partition=partition, records=records)
        assert "error" not in answer["results"][0], answer

    def records(self, topic, partition=0, offset=0):
        return self.call("Broker/Fetch", topic=topic, partition=partition, offset=offset).get("records", [])

    def commit(self, group, topic, offsets):
        answer = self.call("Groups/CommitOffsets", group=group, offsets=[
            {"topic": topic, "partition": partition, "offset": offset} for partition, offset in enumerate(offsets)])
        assert not any("error" in result for result in answer["results"]), answer

    def offsets(self, group):
        found = self.call("Groups/FetchOffsets", group=group).get("offsets", [])
        return [int(offset["offset"]) for offset in sorted(found, key=lambda offset: offset["partition"])]

    def broker(self, node):
        return next(found for found in self.call("Admin/DescribeCluster")["nodes"] if found["id"] == node)


def order(number):
    """Returns a sample order record."""
    chance = random.Random(number)
    customer = int(chance.paretovariate(0.6)) % 400
    value = {
        "order": 100000 + number, "status": chance.choice(["placed", "paid", "shipped"]),
        "customer": {"id": customer, "city": chance.choice(["Lisbon", "Oslo", "Kyoto", "Quito"])},
        "items": [{"sku": f"A-{chance.randrange(900)}", "quantity": chance.randrange(1, 5)}],
    }
    return {
        "key": {"text": f"customer-{customer}"}, "value": {"json": value},
        "headers": [{"name": "source", "value": {"text": chance.choice(["web", "app"])}}]}


class Load:
    """Produces to orders, payments and page-views, and consumes orders with a group of two members."""

    def __init__(self, cluster):
        self.cluster, self.stopping = cluster, threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)

    def __enter__(self):
        self.members = [
            subprocess.Popen(
                [BINARY, "consume", "orders", "--group", "billing", "--from-beginning",
                 "--bootstrap", self.cluster.address()],
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) for _ in range(2)]
        self.writer.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        for member in self.members:
            member.kill()
            member.wait()

    def write(self):
        number = 0
        while not self.stopping.wait(0.3):
            for topic, count in ("orders", 60), ("payments", 10), ("page-views", 30):
                records = [order(number := number + 1) for _ in range(count)]
                try:
                    self.cluster.open("Broker/Produce", {"topic": topic, "records": records, "timeoutMs": 2000})[0].close()
                except (OSError, http.client.HTTPException):
                    # The test kills brokers.
                    pass
