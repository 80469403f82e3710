#!/usr/bin/env python3
"""Produces records with kafka-python and librdkafka, and consumes all of them with both.

    data.py BOOTSTRAP
"""

import sys

import confluent_kafka
import confluent_kafka.admin
import kafka

BOOTSTRAP = sys.argv[1]
COUNT = 200
CODECS = [None, "gzip", "snappy", "lz4", "zstd"]
# kafka-python needs extra packages for the other codecs.
CODECS_OF_PYTHON = [None, "gzip"]


def record(writer, codec, index):
    value = None if index % 50 == 7 else f"{writer} {codec} {index} ".encode() + b"x" * (index * 7)
    return str(index).encode(), value, [("codec", str(codec).encode()), ("empty", b"")]


def expect(found, wanted, what):
    if found != wanted:
        sys.exit(f"{what}: found {str(found)[:500]}, not {str(wanted)[:500]}")


def write_with_kafka_python(topic, codec):
    producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP, compression_type=codec)
    sent = []
    for index in range(COUNT):
        key, value, headers = record("kafka-python", codec, index)
        sent.append(producer.send(topic, value, key, headers, partition=index % 2))
    producer.flush(20)
    expect([each.get(1).offset for each in sent], [index // 2 for index in range(COUNT)], topic)
    producer.close()


def write_with_librdkafka(topic, codec):
    offsets = []

    def delivered(error, message):
        expect(error, None, topic)
        offsets.append((message.partition(), message.offset()))

    producer = confluent_kafka.Producer(
        {
            "bootstrap.servers": BOOTSTRAP,
            "compression.codec": codec or "none",
            "enable.idempotence": codec != "gzip",
        }
    )
    for index in range(COUNT):
        key, value, headers = record("librdkafka", codec, index)
        producer.produce(
            topic, value, key, partition=index % 2, headers=headers, on_delivery=delivered
        )
    expect(producer.flush(20), 0, f"{topic}: records that are left")
    expect(sorted(offsets), [(part, at) for part in (0, 1) for at in range(COUNT // 2)], topic)


def read_with_kafka_python(topic):
    consumer = kafka.KafkaConsumer(bootstrap_servers=BOOTSTRAP, check_crcs=True)
    partitions = [kafka.TopicPartition(topic, number) for number in (0, 1)]
    consumer.assign(partitions)
    consumer.seek_to_beginning()
    expect(list(consumer.end_offsets(partitions).values()), [COUNT // 2] * 2, f"{topic}: ends")
    found = []
    while len(found) < COUNT:
        polled = consumer.poll(20_000)
        if not polled:
            sys.exit(f"{topic}: kafka-python reads {len(found)} records")
        found += [each for records in polled.values() for each in records]
    consumer.close()
    found.sort(key=lambda each: int(each.key))
    return [(each.key, each.value, [tuple(header) for header in each.headers]) for each in found]


def read_with_librdkafka(topic):
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": BOOTSTRAP, "group.id": "none", "check.crcs": True}
    )
    consumer.assign([confluent_kafka.TopicPartition(topic, number, 0) for number in (0, 1)])
    found = []
    while len(found) < COUNT:
        polled = consumer.consume(COUNT - len(found), timeout=20)
        if not polled:
            sys.exit(f"{topic}: librdkafka reads {len(found)} records")
        expect([each.error() for each in polled if each.error()], [], topic)
        found += polled
    start = confluent_kafka.TopicPartition(topic, 0)
    expect(consumer.get_watermark_offsets(start, timeout=10), (0, COUNT // 2), f"{topic}: ends")
    found.sort(key=lambda each: int(each.key()))
    return [(each.key(), each.value(), each.headers()) for each in found]


def main():
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": BOOTSTRAP})
    for codec in CODECS:
        with_python = codec in CODECS_OF_PYTHON
        writers = {"librdkafka": write_with_librdkafka}
        if with_python:
            writers["kafka-python"] = write_with_kafka_python
        for writer, write in writers.items():
            topic = f"{writer}-{codec}"
            new = confluent_kafka.admin.NewTopic(topic, num_partitions=2, config={"preallocate": "false"})
            admin.create_topics([new])[topic].result(20)
            write(topic, codec)
            wanted = [record(writer, codec, index) for index in range(COUNT)]
            if with_python:
                expect(read_with_kafka_python(topic), wanted, f"{topic}, read with kafka-python")
            expect(read_with_librdkafka(topic), wanted, f"{topic}, read with librdkafka")
    # Producing auto-creates a topic.
    producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP)
    expect(producer.send("made-by-itself", b"first").get(20).offset, 0, "made-by-itself")
    producer.close()
    # A KIP-848 consumer with manual assignment has a member id, and commits without joining.
    alone = confluent_kafka.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "alone", "group.protocol": "consumer"})
    position = [confluent_kafka.TopicPartition("made-by-itself", 0, 1)]
    alone.commit(offsets=position, asynchronous=False)
    expect(alone.committed(position, 20)[0].offset, 1, "the offset of a consumer that has not joined")
    alone.close()
    topics = admin.list_topics(timeout=10).topics
    expect("made-by-itself" in topics and len(topics) > len(CODECS) + 2, True, "the topics")
    print("all is well")


if __name__ == "__main__":
    main()
