"""Tests transactions and share groups with unmodified Kafka clients: transactions.py BOOTSTRAP"""

import asyncio
import sys
import time

import aiokafka
import confluent_kafka as rd
import kafka
from confluent_kafka import admin as rd_admin

BOOTSTRAP = sys.argv[1]
COMMON = {"bootstrap.servers": BOOTSTRAP}
ADMIN = rd_admin.AdminClient(COMMON)


def create(*names):
    for done in ADMIN.create_topics([rd_admin.NewTopic(name, 2) for name in names]).values():
        done.result()


def poll(consumer, count):
    records, end = [], time.monotonic() + 60
    while len(records) < count:
        assert time.monotonic() < end, [record.value() for record in records]
        record = consumer.poll(0.2)
        if record is not None and not record.error():
            records.append(record)
    return records


def committed_values(topic, count):
    """Returns the first values of partition 0. Aborted records precede the last one, so a leak would show."""
    consumer = rd.Consumer(COMMON | {"group.id": "unused", "isolation.level": "read_committed"})
    consumer.assign([rd.TopicPartition(topic, 0, 0)])
    values = [record.value().decode() for record in poll(consumer, count)]
    consumer.close()
    return values


def transactional(name):
    producer = rd.Producer(COMMON | {"transactional.id": name})
    producer.init_transactions(60)
    return producer


def librdkafka_transforms_exactly_once():
    create("in", "out")
    plain = rd.Producer(COMMON)
    for value in "abc":
        plain.produce("in", value, partition=0)
    plain.flush()
    consumer = rd.Consumer(COMMON | {"group.id": "upper", "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["in"])
    producer = transactional("upper")
    for record in poll(consumer, 3):
        for commits in (False, True):
            producer.begin_transaction()
            producer.produce("out", record.value().upper() if commits else b"aborted", partition=0)
            producer.flush()
            offset = rd.TopicPartition("in", 0, record.offset() + (1 if commits else 100))
            producer.send_offsets_to_transaction([offset], consumer.consumer_group_metadata(), 60)
            (producer.commit_transaction if commits else producer.abort_transaction)(60)
    assert consumer.committed([rd.TopicPartition("in", 0)], 60)[0].offset == 3
    assert committed_values("out", 3) == ["A", "B", "C"]
    consumer.close()


def librdkafka_fences_a_zombie():
    create("fenced")
    zombie = transactional("one")
    zombie.begin_transaction()
    zombie.produce("fenced", "zombie", partition=0)
    zombie.flush()
    heir = transactional("one")
    try:
        zombie.commit_transaction(60)
        raise AssertionError("the zombie has committed")
    except rd.KafkaException as error:
        assert error.args[0].fatal(), error
    heir.begin_transaction()
    heir.produce("fenced", "heir", partition=0)
    heir.commit_transaction(60)
    assert committed_values("fenced", 1) == ["heir"]


def kafka_python_and_aiokafka_commit_and_abort():
    create("others")
    producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id="kafka-python")
    producer.init_transactions()
    for value, end in ((b"aborted", producer.abort_transaction), (b"kafka-python", producer.commit_transaction)):
        producer.begin_transaction()
        producer.send("others", value, partition=0).get(60)
        end()
    producer.close()

    async def write():
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=BOOTSTRAP, transactional_id="aiokafka") as producer:
            async with producer.transaction():
                await producer.send_and_wait("others", b"aiokafka", partition=0)

    asyncio.run(write())
    assert committed_values("others", 2) == ["kafka-python", "aiokafka"]


def librdkafka_works_on_a_queue():
    create("jobs")
    setting = rd_admin.ConfigEntry(
        "share.auto.offset.reset", "earliest", incremental_operation=rd_admin.AlterConfigOpType.SET)
    group = rd_admin.ConfigResource(rd_admin.ResourceType.GROUP, "workers", incremental_configs=[setting])
    ADMIN.incremental_alter_configs([group])[group].result()
    producer = rd.Producer(COMMON)
    for number in range(6):
        producer.produce("jobs", str(number), partition=number % 2)
    producer.flush()
    worker = rd.ShareConsumer(COMMON | {"group.id": "workers", "share.acknowledgement.mode": "explicit"})
    worker.subscribe(["jobs"])
    seen, end = [], time.monotonic() + 60
    while len(seen) < 7:
        assert time.monotonic() < end, seen
        for record in worker.poll(0.2):
            seen.append((record.value().decode(), record.delivery_count()))
            verdict = {("0", 1): rd.AcknowledgeType.RELEASE, ("1", 1): rd.AcknowledgeType.REJECT}.get(seen[-1])
            worker.acknowledge(record, verdict or rd.AcknowledgeType.ACCEPT)
    worker.commit_sync()
    worker.close()
    assert sorted(seen) == [("0", 1), ("0", 2), *((str(number), 1) for number in range(1, 6))], seen


librdkafka_transforms_exactly_once()
librdkafka_fences_a_zombie()
kafka_python_and_aiokafka_commit_and_abort()
if hasattr(rd, "ShareConsumer"):
    librdkafka_works_on_a_queue()
print("all is well")
