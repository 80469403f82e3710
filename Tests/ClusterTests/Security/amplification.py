"""amplification.py MILLRACE DIRECTORY [PATTERN] checks that the cost of a request is proportional to its size (X3, X4).

It sends the requests of inflated.py, or those whose labels match PATTERN, as a client without permissions and as a
super user, and measures the CPU time and peak memory of the nodes and the size of each response. LONG=1 uses longer
lists and every version of Kafka's APIs.
"""

import base64
import http.client
import json
import os
import re
import ssl
import struct
import sys
from pathlib import Path

import contract
import inflated
from contract import NAME
from secured import HOST, SecuredCluster, eventually

IS_LONG = os.environ.get("LONG") == "1"
# Enough for the broker to handle a request off the connection's event loop.
COUNT = 20_000 if IS_LONG else 2_500
# The Kafka APIs that call the controller once for each element.
CALLS_CONTROLLER = re.compile(r"(Create|Delete)(Topics|Partitions|Acls) |\w+(Configs|Credentials) |AlterClientQuotas ")
TICK = 1 / os.sysconf("SC_CLK_TCK")


class Meter:
    """Collects the requests that cost more than their size allows."""

    def __init__(self, cluster):
        self.count, self.violations = 0, []
        self.processes = [Path(f"/proc/{process.pid}") for process in cluster.nodes.values()]

    def usage(self):
        """The CPU seconds and the peak resident bytes of all nodes."""
        ticks = sum(sum(map(int, (process / "stat").read_text().split()[13:15])) for process in self.processes)
        peaks = [re.search(r"VmHWM:\s+(\d+)", (process / "status").read_text())[1] for process in self.processes]
        return ticks * TICK, sum(map(int, peaks)) << 10

    def measure(self, label, size, elements, response_per_element, send):
        """Calls send, which returns the size of the response."""
        # A list above the limit is rejected before its elements cost anything. Nodes may send each other longer ones.
        elements = 0 if elements >= inflated.TOO_MANY and ".internal." not in label else elements
        cpu_per_element = 3e-3 if CALLS_CONTROLLER.match(label) else 3e-4
        for process in self.processes:
            (process / "clear_refs").write_text("5")
        cpu, memory = self.usage()
        response = send()
        # A Kafka request that the generator gets wrong would pass without reaching its handler.
        assert response or size > 1 << 20 or not re.match(r"\w.*duplicates", label), f"no response to {label}"
        cpu_after, memory_after = self.usage()
        self.count += 1
        for what, used, allowed in [
            ("bytes of memory", memory_after - memory, (12 << 20) + 8 * size + 1_000 * elements),
            ("seconds of CPU", cpu_after - cpu, 0.4 + 0.3e-6 * size + cpu_per_element * elements),
            ("bytes of response", response, (128 << 10) + 2 * size + response_per_element * elements),
        ]:
            if used > allowed:
                self.violations.append(f"{label}: {size} bytes cost {used:.2f} {what}, more than {allowed:.2f}")


class Client:
    def __init__(self, cluster, is_admin):
        self.cluster, self.is_admin, self.kafka, self.http = cluster, is_admin, None, {}
        self.name = "admin" if is_admin else "anonymous"

    def connect(self, node=1):
        return self.cluster.connect("SSL", node, "admin") if self.is_admin else self.cluster.connect("PLAINTEXT", node)

    def send(self, frame):
        """Returns the size of the response, or 0 if the broker closes the connection."""
        self.kafka = self.kafka or self.connect()
        try:
            self.kafka.sendall(frame)
            with self.kafka.makefile("rb") as stream:
                return len(stream.read(struct.unpack(">i", stream.read(4))[0]))
        except (ConnectionError, struct.error, ssl.SSLError):
            self.kafka = self.kafka.close()
            return 0

    def post(self, path, content_type, body):
        """Returns the size of the response, or of the first message of a stream."""
        headers = {"content-type": content_type}
        if ".internal." in path and self.is_admin:
            headers["authorization"] = "Node a-secret-of-this-cluster"
        node = max(self.cluster.nodes) if re.search(r"\.(Raft|Controller)/", path) else 1
        if node not in self.http:
            self.http[node] = http.client.HTTPConnection(HOST)
            self.http[node].sock = self.connect(node)
        connection = self.http.pop(node)
        try:
            connection.request("POST", path, body, headers)
            response = connection.getresponse()
            is_stream = response.headers["content-type"] == "application/x-ndjson"
            size = len(response.readline() if is_stream else response.read())
        except (ConnectionError, ssl.SSLError):
            # A body above the limit is rejected while it is being sent.
            assert len(body) > 250_000, path
            is_stream, size = True, 0
        if is_stream or response.status == 413 or response.will_close:
            connection.close()
        else:
            self.http[node] = connection
        return size


def prepare(cluster):
    """Creates the topic, and a group whose offset has the longest metadata. Returns the topic's id."""
    def call(method, body):
        return cluster.call(method, body, None, "SSL", 1, "admin")

    call("Admin/CreateTopic", {"name": NAME, "partitions": 1})
    offset = {"topic": NAME, "partition": 0, "offset": 0, "metadata": "m" * 4_000}
    eventually("the offset is committed", lambda: '"error"' not in call(
        "Groups/CommitOffsets", {"group": NAME, "offsets": [offset]})[1])
    topic = json.loads(call("Broker/Metadata", {"topics": [NAME]})[1])["topics"][0]
    return base64.urlsafe_b64decode(topic["topicId"] + "==")


def main(binary, pattern=""):
    settings = {"auto.create.topics.enable": "false", "group.initial.rebalance.delay.ms": 0}
    with SecuredCluster(binary, brokers=[1], **settings) as cluster:
        topic_id, meter = prepare(cluster), Meter(cluster)
        # The coordinators of transactions and share groups are created on first use.
        cluster.call("Transactions/Initialize", {"transactionalId": NAME}, None, "SSL", 1, "admin")
        cluster.call("Queues/Describe", {"group": NAME}, None, "SSL", 1, "admin")
        clients = [Client(cluster, is_admin) for is_admin in (False, True)]
        offered = {}
        for api, version in contract.offered(cluster.connect("PLAINTEXT")):
            offered.setdefault(api, []).append(version)

        def check(label, size, elements, response_per_element, send):
            for client in clients if re.search(pattern, label) else ():
                meter.measure(f"{label}, by {client.name}", size, elements, response_per_element, lambda: send(client))
                if client.is_admin and re.search("Delete|Commit", label):
                    prepare(cluster)

        def check_kafka(label, elements, frame):
            check(label, len(frame), elements, 64, lambda client: client.send(frame))

        def check_rpc(path, label, elements, content_type, body):
            # Results repeat the topic's name for each partition.
            check(label, len(body), elements, 400, lambda client: client.post(path, content_type, body))

        # Requests that once took a gigabyte or stalled an event loop, in their full size.
        for name, count, wanted in [
            ("DescribeProducers", 20_000, "under a name of 32000"), ("DescribeGroups", 100_000, "distinct")
        ]:
            api = contract.KAFKA[name]
            for label, elements, frame in inflated.kafka_requests(api, offered[api], count, topic_id):
                if wanted in label:
                    check_kafka(label, elements, frame)
        path = "/millrace.v1.Queues/Acknowledge"
        check_rpc(path, f"{path}: 16 MB of empty elements", 0, "application/proto", b"\x1a\0" * 8_000_000)

        # The topic gets another id when DeleteTopics deletes it, so that API comes last.
        for api in sorted(offered, key=lambda api: api.name == "DeleteTopics"):
            count = COUNT // 8 if CALLS_CONTROLLER.match(api.name + " ") else COUNT
            for request in inflated.kafka_requests(api, offered[api], count, topic_id, IS_LONG):
                check_kafka(*request)
        for request in inflated.rpc_requests(COUNT):
            check_rpc(*request)

        assert meter.count > 1_000 or pattern, meter.count
        assert not meter.violations, "\n".join(meter.violations)
        prepare(cluster)
        assert max(map(len, cluster.log().splitlines())) < 10_000, "a log line repeats an inflated string"
        print(f"{meter.count} requests")


if __name__ == "__main__":
    program = os.path.abspath(sys.argv[1])
    os.chdir(sys.argv[2])
    main(program, *sys.argv[3:])
