"""A minimal Kafka protocol producer for simulations, with one request in flight.

    kafka_client.py table|idle NAME BOOTSTRAP SECONDS

`table` puts and deletes keys of a compacted topic using the original transaction protocol, and aborts some
transactions. `idle` is idempotent, and continues its sequence after pauses in which its producer state expires. Both
stop after SECONDS. Existing client libraries make calls that are not simulated, so this one is written by hand.
`history.py` checks its output.
"""

import itertools
import os
import random
import socket
import struct
import sys
import time

ROLE, NAME, BOOTSTRAP, SECONDS = sys.argv[1:]
END = time.monotonic() + float(SECONDS)
# API keys and versions.
PRODUCE, METADATA, FIND_COORDINATOR = (0, 7), (3, 4), (10, 1)
INIT_PRODUCER_ID, ADD_PARTITIONS, END_TRANSACTION = (22, 1), (24, 1), (26, 1)
RETRIABLE = {3, 5, 6, 7, 13, 14, 15, 16, 19, 20, 51, 56}
UNKNOWN_PRODUCER_ID = 59


class Refused(Exception):
    """An error after which a producer needs a new epoch."""


def say(line):
    os.write(1, f"{line}\n".encode())


def string(text):
    return b"\xff\xff" if text is None else struct.pack(">h", len(text)) + text.encode()


def varint(number):
    number, result = number << 1 ^ number >> 63, b""
    while number > 127:
        number, result = number >> 7, result + bytes([number & 127 | 128])
    return result + bytes([number])


def crc32c(content):
    value = 0xffffffff
    for byte in content:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0x82f63b78 if value & 1 else 0)
    return value ^ 0xffffffff


class Response:
    def __init__(self, content):
        self.content, self.position = content, 0

    def take(self, layout):
        values = struct.unpack_from(">" + layout, self.content, self.position)
        self.position += struct.calcsize(">" + layout)
        return values

    def string(self):
        return self.take(f"{max(0, *self.take('h'))}s")[0].decode()


class Producer:
    """Writes to partition 0 of a topic."""

    def __init__(self, topic, transactional_id=None):
        self.topic, self.transactional_id = topic, transactional_id
        # The socket to the "leader" and to the "coordinator".
        self.connections = {}
        self.identity, self.sequence = None, 0

    @staticmethod
    def exchange(connection, api, body):
        message = struct.pack(">hhi", *api, 0) + string(NAME) + body
        connection.sendall(struct.pack(">i", len(message)) + message)
        content = b""
        while len(content) < 4 + int.from_bytes(content[:4], "big"):
            if not (more := connection.recv(65536)):
                raise ConnectionError
            content += more
        return Response(content[8:])

    @staticmethod
    def connect(host, port):
        connection = socket.socket()
        connection.settimeout(5)
        connection.connect((host, int(port)))
        return connection

    def find(self, role):
        """Looks up the host and port of the leader or the coordinator on any broker."""
        with self.connect(*random.choice(BOOTSTRAP.split(",")).split(":")) as connection:
            if role == "coordinator":
                response = self.exchange(connection, FIND_COORDINATOR, string(self.transactional_id) + b"\1")
                if response.take("ih")[1] == 0:
                    response.string(), response.take("i")
                    return response.string(), *response.take("i")
                raise ConnectionError
            response = self.exchange(connection, METADATA, b"\0\0\0\1" + string(self.topic) + b"\0")
        brokers = {}
        for _ in range(response.take("ii")[1]):
            node, host, port, _ = *response.take("i"), response.string(), *response.take("i"), response.string()
            brokers[node] = host, port
        response.string(), response.take("iih"), response.string()
        if response.take("?i")[1] == 0 or (leader := response.take("hii")[2]) not in brokers:
            raise ConnectionError
        return brokers[leader]

    def request(self, role, api, body, parse):
        """Retries a request until it succeeds; `parse` returns the error code and the result."""
        while True:
            try:
                if role not in self.connections:
                    self.connections[role] = self.connect(*self.find(role))
                code, *result = parse(self.exchange(self.connections[role], api, body))
                if code == 0:
                    return result
                if code not in RETRIABLE:
                    raise Refused(code)
            except OSError:
                pass
            if role in self.connections:
                self.connections.pop(role).close()
            time.sleep(0.1)

    def initialize(self):
        self.identity, self.sequence = None, 0
        self.identity = struct.pack(">qh", *self.request(
            "coordinator" if self.transactional_id else "leader", INIT_PRODUCER_ID,
            string(self.transactional_id) + struct.pack(">i", 10_000), lambda it: it.take("ihqh")[1:]))

    def partition(self):
        return b"\0\0\0\1" + string(self.topic) + struct.pack(">ii", 1, 0)

    def begin(self):
        self.request(
            "coordinator", ADD_PARTITIONS, string(self.transactional_id) + self.identity + self.partition(),
            lambda it: (it.take("ii"), it.string(), it.take("iih"))[2][2:])

    def send(self, key, value):
        record = b"\0\0\0" + varint(len(key)) + key.encode()
        record += (varint(-1) if value is None else varint(len(value)) + value.encode()) + b"\0"
        now = int(time.time() * 1000)
        checked = (
            struct.pack(">hiqq", 16 if self.transactional_id else 0, 0, now, now) + self.identity
            + struct.pack(">ii", self.sequence, 1) + varint(len(record)) + record)
        batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked
        self.request(
            "leader", PRODUCE, string(self.transactional_id) + struct.pack(">hi", -1, 4000) + self.partition()
            + struct.pack(">i", len(batch)) + batch, lambda it: (it.take("i"), it.string(), it.take("iih"))[2][2:])
        self.sequence += 1

    def end(self, commits):
        self.request(
            "coordinator", END_TRANSACTION, string(self.transactional_id) + self.identity + bytes([commits]),
            lambda it: it.take("ih")[1:])


def change_table(producer, number, keys):
    """Puts a unique key, so that only its tombstone or abort marker can hide it."""
    key, commits = f"{NAME}-{number}", random.random() < 0.7
    old = keys[:-3] if commits else []
    say(f"{'putting' if commits else 'hidden'} {key}")
    producer.begin()
    producer.send(key, "value")
    for each in old:
        say(f"deleting {each}")
        producer.send(each, None)
    time.sleep(random.uniform(0, 0.3))
    producer.end(commits)
    if commits:
        say("\n".join([f"put {key}", *(f"deleted {each}" for each in old)]))
        keys[:] = [*keys[len(old):], key]


def send_and_idle(producer, number, _):
    producer.send(f"{NAME}-{number}", "value")
    time.sleep(12 if number % 8 == 3 and time.monotonic() + 12 < END else 0.2)


def main():
    producer, step = (Producer("table", NAME), change_table) if ROLE == "table" else (Producer("recent"), send_and_idle)
    keys = []
    for number in itertools.count():
        try:
            if producer.identity is None:
                producer.initialize()
            if time.monotonic() > END:
                return
            step(producer, number, keys)
        except Refused as error:
            say(f"{'forgotten' if error.args[0] == UNKNOWN_PRODUCER_ID else 'refused'} {error}")
            producer.identity = None
            time.sleep(0.1)


main()
