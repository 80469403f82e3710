#!/usr/bin/env python3
"""Has other implementations of Kafka's protocol write the messages in ../Fixtures, which `swift test` reads.

    pip install -r requirements.txt && ./write_fixtures.py

messages.txt   a request and a response of each API and version, once full and once as empty as it may be, by
               kafka-python, which knows them from Kafka's own definitions
clients.txt    what real clients send first, to a broker that is made up here
"""

import asyncio
import contextlib
import pathlib
import re
import socket
import struct
import threading

from kafka.protocol.schemas import StructField, load_json

HERE = pathlib.Path(__file__).resolve().parent
FIXTURES = HERE.parent / "Fixtures"
SCHEMA = HERE.parents[2] / "Protocols/kafka/messages.txt"

# Tagged fields that only brokers send each other, or that are obsolete.
UNUSED = {"cluster_id", "replica_state", "replica_directory_id", "snapshot_id", "zk_migration_ready"}


class Message:
    """A request or a response as kafka-python has it from Kafka's definitions."""

    def __init__(self, name):
        definition = load_json(name)
        self.struct = StructField(definition)
        self.flexible = StructField.parse_versions(definition["flexibleVersions"])

    def is_flexible(self, version):
        return self.flexible[0] <= version <= self.flexible[1]

    def encode(self, values, version):
        flexible = self.is_flexible(version)
        return self.struct.encode(values, version=version, compact=flexible, tagged=flexible)


def inner(field):
    """The fields of a struct, or of the structs in a list."""
    return getattr(field, "array_of", field)._fields


class Values:
    """Values for all fields of a message: each its own, so that none can be taken for another."""

    def __init__(self, version, is_full):
        self.version = version
        self.is_full = is_full
        self.count = 0

    def fields(self, fields):
        return {
            field.name: self.value(field)
            for field in fields
            if field.for_version_q(self.version)
            and not (field.tagged_field_q(self.version) and (not self.is_full or field.name in UNUSED))
        }

    def value(self, field):
        if not self.is_full and field.nullable_for_version_q(self.version):
            return None
        kind = field.type_str.removeprefix("[]")
        if field.is_array():
            if not self.is_full:
                return []
            if inner(field):
                return [self.fields(inner(field)) for _ in range(2 if self.count < 20 else 1)]
            return [self.simple(kind, field.name) for _ in range(2)]
        return self.fields(inner(field)) if inner(field) else self.simple(kind, field.name)

    def simple(self, kind, name):
        self.count += 1
        if kind == "string":
            return f"{name[:6]}{self.count}" if self.is_full else ""
        if kind in ("bytes", "records"):
            return b"\x00\xff" * self.count if self.is_full else b""
        if kind == "uuid":
            from uuid import UUID

            return UUID(int=self.count << 100 | self.count if self.is_full else 0)
        if kind == "bool":
            return self.is_full
        if name.endswith("error_code"):
            return [3, 0, 6, 74][self.count % 4] if self.is_full else 0
        bits = int(re.search(r"\d+", kind)[0])
        return self.count + (1 << bits - 2) * (self.count % 2) if self.is_full else 0


def write_messages():
    lines = []
    for key, name, first, last in re.findall(r"^api (\d+) (\w+) (\d+)\.\.\.(\d+)", SCHEMA.read_text(), re.M):
        for side in ("Request", "Response"):
            try:
                message = Message(name + side)
            except FileNotFoundError:
                print(f"kafka-python does not know {name}{side}")
                continue
            for version in range(int(first), int(last) + 1):
                for is_full in (True, False):
                    values = Values(version, is_full).fields(message.struct._fields)
                    body = message.encode(values, version)
                    lines.append(f"{name} {version} {side.lower()} {body.hex()}")
    (FIXTURES / "messages.txt").write_text("\n".join(lines) + "\n")


# Real clients


class Broker:
    """A minimal broker that lets a client produce and fetch, and records its requests."""

    versions = {0: (0, 11), 1: (4, 17), 2: (1, 10), 3: (0, 13), 18: (0, 4), 22: (0, 5)}

    def __init__(self):
        self.requests = {}
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            connection = self.listener.accept()[0]
            threading.Thread(target=self.serve, args=[connection], daemon=True).start()

    def serve(self, connection):
        stream = connection.makefile("rb")
        with contextlib.suppress(OSError):
            while size := stream.read(4):
                frame = stream.read(struct.unpack("!i", size)[0])
                key, version, correlation = struct.unpack_from("!hhi", frame)
                self.requests.setdefault((key, version), frame)
                if answer := self.answer(key, version):
                    answer = struct.pack("!i", correlation) + answer
                    connection.sendall(struct.pack("!i", len(answer)) + answer)

    def answer(self, key, version):
        if key == 18:
            keys = [
                {"api_key": key, "min_version": first, "max_version": last}
                for key, (first, last) in self.versions.items()
            ]
            return self.encode("ApiVersionsResponse", version, {"api_keys": keys})
        if key == 3:
            partition = {"leader_id": 1, "replica_nodes": [1], "isr_nodes": [1]}
            topic = {"name": "numbers", "topic_id": self.topic_id, "partitions": [partition]}
            brokers = [{"node_id": 1, "host": "127.0.0.1", "port": self.port}]
            values = {"brokers": brokers, "cluster_id": "c", "controller_id": 1, "topics": [topic]}
            return self.encode("MetadataResponse", version, values)
        if key == 22:
            return self.encode("InitProducerIdResponse", version, {"producer_id": 7})
        if key == 2:
            partition = {"partition_index": 0, "offset": 0}
            topic = {"name": "numbers", "partitions": [partition]}
            return self.encode("ListOffsetsResponse", version, {"topics": [topic]})
        return None  # The client waits, and what it asked is known.

    @property
    def topic_id(self):
        from uuid import UUID

        return UUID(int=5)

    def encode(self, name, version, values):
        message = Message(name)
        whole = Values(version, False).fields(message.struct._fields)
        self.fill(whole, values, message.struct._fields, version)
        header = b"\0" if message.is_flexible(version) and name != "ApiVersionsResponse" else b""
        return header + message.encode(whole, version)

    def fill(self, whole, values, fields, version):
        for field in fields:
            if field.name not in values or field.name not in whole:
                continue
            value = values[field.name]
            if inner(field):
                elements = []
                for each in value:
                    elements.append(Values(version, False).fields(inner(field)))
                    self.fill(elements[-1], each, inner(field), version)
                value = elements
            whole[field.name] = value


def with_librdkafka(address):
    import confluent_kafka

    producer = confluent_kafka.Producer({"bootstrap.servers": address, "client.id": "librdkafka"})
    producer.list_topics(timeout=3)
    producer.produce("numbers", b"one", key=b"1")
    producer.flush(2)
    consumer = confluent_kafka.Consumer({"bootstrap.servers": address, "group.id": "g"})
    consumer.assign([confluent_kafka.TopicPartition("numbers", 0, 0)])
    consumer.poll(2)


def with_kafka_python(address):
    import kafka

    producer = kafka.KafkaProducer(bootstrap_servers=address, client_id="kafka-python")
    with contextlib.suppress(Exception):
        producer.send("numbers", b"one", key=b"1").get(2)
    consumer = kafka.KafkaConsumer(bootstrap_servers=address, group_id=None)
    consumer.assign([kafka.TopicPartition("numbers", 0)])
    consumer.poll(2_000)


def with_aiokafka(address):
    import aiokafka

    async def run():
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=address, client_id="aiokafka")
        await producer.start()
        await producer.send("numbers", b"one", key=b"1")
        consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=address)
        consumer.assign([aiokafka.TopicPartition("numbers", 0)])
        await consumer.start()
        await asyncio.wait_for(consumer.getone(), 2)

    with contextlib.suppress(asyncio.TimeoutError):
        asyncio.run(run())


def write_clients():
    lines = []
    for use in (with_librdkafka, with_kafka_python, with_aiokafka):
        broker = Broker()
        thread = threading.Thread(target=use, args=[f"127.0.0.1:{broker.port}"], daemon=True)
        thread.start()
        thread.join(12)
        client = use.__name__.removeprefix("with_")
        for frame in broker.requests.values():
            lines.append(f"{client} {frame.hex()}")
        print(client, sorted(broker.requests))
    (FIXTURES / "clients.txt").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    FIXTURES.mkdir(exist_ok=True)
    write_messages()
    write_clients()
    # Clients that still wait for their responses end with the process.
    import os

    os._exit(0)
