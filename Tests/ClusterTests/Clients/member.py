#!/usr/bin/env python3
"""A consumer group member that prints each record's value until it receives SIGTERM.

    member.py CLIENT BOOTSTRAP GROUP TOPIC

CLIENT is kafka-python, aiokafka, librdkafka, or librdkafka-848 for server-side assignment.
"""

import asyncio
import signal
import sys

CLIENT, BOOTSTRAP, GROUP, TOPIC = sys.argv[1:]
# Settings that all clients share.
COMMON = {
    "bootstrap_servers": BOOTSTRAP,
    "group_id": GROUP,
    "client_id": CLIENT,
    "auto_offset_reset": "earliest",
    "auto_commit_interval_ms": 500,
    "session_timeout_ms": 6000,
    "heartbeat_interval_ms": 500,
}
stopping = False


def stop(*_):
    global stopping
    stopping = True


def show(value):
    print(value.decode(), flush=True)


def read_with_kafka_python():
    import kafka

    consumer = kafka.KafkaConsumer(TOPIC, **COMMON)
    while not stopping:
        for records in consumer.poll(200).values():
            for record in records:
                show(record.value)
    consumer.close()


async def read_with_aiokafka():
    import aiokafka

    consumer = aiokafka.AIOKafkaConsumer(TOPIC, **COMMON)
    await consumer.start()
    while not stopping:
        for records in (await consumer.getmany(timeout_ms=200)).values():
            for record in records:
                show(record.value)
    await consumer.stop()


def read_with_librdkafka():
    import confluent_kafka

    options = {key.replace("_", "."): value for key, value in COMMON.items()}
    if CLIENT.endswith("-848"):
        # With KIP-848, the broker sets the session timeout.
        options["group.protocol"] = "consumer"
        del options["session.timeout.ms"], options["heartbeat.interval.ms"]
    consumer = confluent_kafka.Consumer(options)
    consumer.subscribe([TOPIC])
    while not stopping:
        record = consumer.poll(0.2)
        if record is None:
            continue
        if record.error():
            print(record.error(), file=sys.stderr, flush=True)
        else:
            show(record.value())
    consumer.close()


signal.signal(signal.SIGTERM, stop)
if CLIENT == "kafka-python":
    read_with_kafka_python()
elif CLIENT == "aiokafka":
    asyncio.run(read_with_aiokafka())
else:
    read_with_librdkafka()
