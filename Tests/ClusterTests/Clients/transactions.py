"""Tests transactions and share groups with unmodified Kafka clients: transactions.py BOOTSTRAP"""

import asyncio
import contextlib
import socket
import sys
import time
from pathlib import Path

import aiokafka
import confluent_kafka as rd
import kafka
from confluent_kafka import admin as rd_admin

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).parents[1] / "Security"))
import contract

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


def long_ids_work():
    create("long")
    producer = rd.Producer(COMMON | {"transactional.id": "t" * 2_000})
    consumer = rd.Consumer(COMMON | {"group.id": "g" * 2_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("long", "value", partition=0)
    producer.send_offsets_to_transaction([rd.TopicPartition("long", 0, 1)], consumer.consumer_group_metadata(), 60)
    producer.commit_transaction(60)
    assert consumer.committed([rd.TopicPartition("long", 0)], 60)[0].offset == 1
    consumer.close()


def ask_coordinator(api, version, group, **values):
    """Sends a request about partition 0 of `jobs`, which no Python client can. Returns errors, numbers and bytes."""
    for broker in ADMIN.list_topics(timeout=60).brokers.values():
        with socket.create_connection((broker.host, broker.port)) as connection:
            numbers, data = contract.KAFKA[api].ask(
                connection, version, groupID=group, groupIDs=group, name="jobs", **values)
        errors = {value for kind, value in numbers if kind == "error"} - {0}
        if errors != {rd.KafkaError.NOT_COORDINATOR}:
            return errors, dict(numbers), data


def a_share_group_is_reset_and_deleted():
    def position():
        numbers = ask_coordinator("DescribeShareGroupOffsets", 1, "idle")[1]
        return numbers["startOffset"], numbers["lag"]

    assert not ask_coordinator("AlterShareGroupOffsets", 0, "idle", startOffset=1)[0]
    assert position() == (1, 2)
    admin = kafka.KafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    assert ("idle", "share") in [(group["group_id"], group["protocol_type"]) for group in admin.list_groups()]
    admin.close()
    assert not ask_coordinator("DeleteShareGroupOffsets", 0, "idle")[0]
    assert position() == (-1, -1)
    # A name that is also a consumer group's is ambiguous, however often the request is retried.
    assert not ask_coordinator("AlterShareGroupOffsets", 0, "both", startOffset=1)[0]
    offsets = rd.ConsumerGroupTopicPartitions("both", [rd.TopicPartition("jobs", 0, 1)])
    ADMIN.alter_consumer_group_offsets([offsets])["both"].result()
    for _ in range(2):
        assert ask_coordinator("DeleteGroups", 2, "both")[0] == {rd.KafkaError.POLICY_VIOLATION}
    # A config alone does not make it ambiguous.
    offsets = rd.ConsumerGroupTopicPartitions("configured", [rd.TopicPartition("jobs", 0, 1)])
    ADMIN.alter_consumer_group_offsets([offsets])["configured"].result()
    entry = rd_admin.ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=rd_admin.AlterConfigOpType.SET)
    resource = rd_admin.ConfigResource("GROUP", "configured", incremental_configs=[entry])
    ADMIN.incremental_alter_configs([resource])[resource].result()
    assert not ask_coordinator("DeleteGroups", 2, "configured")[0]
    assert not ask_coordinator("DeleteGroups", 2, "idle")[0]
    assert ask_coordinator("ShareGroupDescribe", 1, "idle")[0] == {rd.KafkaError.GROUP_ID_NOT_FOUND}


def an_abort_in_one_partition_aborts_the_whole_transaction():
    ADMIN.create_topics([rd_admin.NewTopic("halted", 2, 2)])["halted"].result()
    producer = transactional("halted")
    producer.begin_transaction()
    for number in (0, 1):
        producer.produce("halted", "aborted", partition=number)
    producer.flush()
    admin, partition = kafka.KafkaAdminClient(bootstrap_servers=BOOTSTRAP), kafka.TopicPartition("halted", 1)
    # One of the brokers is the follower, which may lag.
    for broker in (1, 2):
        states, end = [], time.monotonic() + 60
        while not states:
            assert time.monotonic() < end, broker
            with contextlib.suppress(kafka.errors.BrokerResponseError):
                states = admin.describe_producers([partition], broker)[partition].active_producers
        (state,) = states
        assert state.current_transaction_start_offset == 0, state
    spec = kafka.admin.AbortTransactionSpec(partition, state.producer_id, state.producer_epoch)
    try:
        admin.abort_transaction(spec._replace(producer_epoch=state.producer_epoch + 1))
        raise AssertionError("the wrong epoch was accepted")
    except kafka.errors.InvalidProducerEpochError:
        pass
    for _ in range(2):
        admin.abort_transaction(spec)
    admin.close()
    try:
        producer.commit_transaction(60)
        raise AssertionError("half of the transaction has committed")
    except rd.KafkaException:
        pass
    plain = rd.Producer(COMMON)
    plain.produce("halted", "after", partition=0)
    plain.flush()
    assert committed_values("halted", 1) == ["after"]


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
    described = ask_coordinator("ShareGroupDescribe", 1, "workers")[2]
    assert all(text in described for text in (b"Stable", b"rdkafka", b"jobs")), described
    assert ask_coordinator("AlterShareGroupOffsets", 0, "workers")[0] == {rd.KafkaError.NON_EMPTY_GROUP}
    worker.close()
    assert sorted(seen) == [("0", 1), ("0", 2), *((str(number), 1) for number in range(1, 6))], seen


def a_group_config_forbids_renewals():
    name = "share.renew.acknowledge.enable"
    setting = rd_admin.ConfigEntry(name, "false", incremental_operation=rd_admin.AlterConfigOpType.SET)
    group = rd_admin.ConfigResource(rd_admin.ResourceType.GROUP, "strict", incremental_configs=[setting])
    ADMIN.incremental_alter_configs([group])[group].result()
    uuid = ADMIN.describe_topics(rd.TopicCollection(["jobs"]))["jobs"].result().topic_id
    halves = uuid.get_most_significant_bits(), uuid.get_least_significant_bits()
    topic = b"".join(half.to_bytes(8, "big", signed=True) for half in halves)
    end = time.monotonic() + 60
    renewal = {"topicID": topic, "sessionEpoch": 0, "types": 4}
    while name.encode() not in (response := ask_coordinator("ShareAcknowledge", 2, "strict", **renewal))[2]:
        assert time.monotonic() < end, response


librdkafka_transforms_exactly_once()
librdkafka_fences_a_zombie()
kafka_python_and_aiokafka_commit_and_abort()
long_ids_work()
an_abort_in_one_partition_aborts_the_whole_transaction()
if hasattr(rd, "ShareConsumer"):
    librdkafka_works_on_a_queue()
    a_share_group_is_reset_and_deleted()
    a_group_config_forbids_renewals()
print("all is well")
