#!/usr/bin/env python3
"""Uses configs as MirrorMaker and declarative tools do, against a cluster of one broker.

    configs.py BOOTSTRAP
"""

import sys

import kafka
import kafka.admin
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

BOOTSTRAP = sys.argv[1]
ADMIN = AdminClient({"bootstrap.servers": BOOTSTRAP})
BROKER = str(next(iter(ADMIN.list_topics(timeout=20).brokers)))

# The topic configs of both Kafka 3.9 and 4.x, mostly at the edges of their ranges.
COMMON = {
    "cleanup.policy": "", "compression.type": "producer", "compression.gzip.level": "9", "compression.lz4.level": "17",
    "compression.zstd.level": "-131072", "delete.retention.ms": "0", "file.delete.delay.ms": str(2**63 - 1),
    "flush.messages": "1", "flush.ms": "0", "follower.replication.throttled.replicas": "*", "index.interval.bytes": "0",
    "leader.replication.throttled.replicas": ",".join(f"{partition}:1" for partition in range(500)),
    "local.retention.bytes": "5", "local.retention.ms": "5", "max.compaction.lag.ms": "1", "max.message.bytes": "9000",
    "message.timestamp.after.max.ms": "600000", "message.timestamp.before.max.ms": "600000",
    "message.timestamp.type": "CreateTime", "min.cleanable.dirty.ratio": "0.50", "min.compaction.lag.ms": "0",
    "min.insync.replicas": "1", "preallocate": "True", "remote.log.copy.disable": "true",
    "remote.log.delete.on.disable": "true", "remote.storage.enable": "FALSE", "retention.bytes": "-2",
    "retention.ms": "0", "segment.bytes": "14", "segment.index.bytes": "4", "segment.jitter.ms": "7", "segment.ms": "1",
    "unclean.leader.election.enable": "False",
}
VERSIONED = {
    "message.format.version": "2.8-IV1", "message.downconversion.enable": "false", "internal.segment.bytes": "200",
    "message.timestamp.difference.max.ms": "600000",
}


def expect(found, wanted, what):
    if found != wanted:
        sys.exit(f"{what}: found {str(found)[:2000]}, not {str(wanted)[:2000]}")


def result(futures):
    """Returns the only result, or the name of its error."""
    try:
        return next(iter(futures.values())).result(60)
    except KafkaException as error:
        return error.args[0].name()


def describe(kind, name):
    return result(ADMIN.describe_configs([ConfigResource(kind, name)]))


def overrides(kind, name):
    return {key: entry.value for key, entry in describe(kind, name).items() if not entry.is_default}


def alter(kind, name, configs, error=None, operation=AlterConfigOpType.SET):
    """Changes configs; a value of None deletes one."""
    entries = [
        ConfigEntry(key, value, incremental_operation=AlterConfigOpType.DELETE if value is None else operation)
        for key, value in configs.items()
    ]
    expect(result(ADMIN.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=entries)])), error, configs)


def create(topic, configs, error=None):
    expect(result(ADMIN.create_topics([NewTopic(topic, 1, config=configs)])), error, f"creating {topic}")


def topics():
    create("all", COMMON | VERSIONED)
    expect(overrides("TOPIC", "all"), COMMON | VERSIONED, "the configs that are read back")
    producer, errors = Producer({"bootstrap.servers": BOOTSTRAP}), []
    for _ in range(3):
        producer.produce("all", b"x" * 8000, on_delivery=lambda error, _: errors.append(error))
        producer.flush(60)
    expect(errors, [None] * 3, "writing batches that are larger than a segment")
    for configs in ({"remote.storage.enable": "true"}, {"max.message.bytes": str(2**31 - 1)}, {"no.such": "1"},
                    {"compression.gzip.level": "0"}):
        create("refused", configs, "INVALID_CONFIG")
        alter("TOPIC", "all", configs, "INVALID_CONFIG")
    expect(describe("TOPIC", "absent"), "UNKNOWN_TOPIC_OR_PART", "describing an unknown topic")
    expect(describe("TOPIC", "(no name)"), "TOPIC_EXCEPTION", "describing an invalid name")
    alter("TOPIC", "(no name)", {"retention.ms": "1"}, "TOPIC_EXCEPTION")
    create("__cluster_metadata", {}, "INVALID_REQUEST")


def mirror_maker():
    create("mirror", {"flush.policy": "os", "segment.ms": "5000"})
    copied = {key for key, entry in describe("TOPIC", "mirror").items() if not entry.is_read_only}
    expect(copied, set(COMMON), "the configs that MirrorMaker may send to Kafka")
    alter("TOPIC", "mirror", dict.fromkeys([*COMMON, *VERSIONED, "confluent.tier.enable"]) | {"retention.ms": "9000"})
    expect(overrides("TOPIC", "mirror"), {"flush.policy": "os", "retention.ms": "9000"}, "the synced configs")
    alter("TOPIC", "absent", {"no.such": None}, "UNKNOWN_TOPIC_OR_PART")
    throttled = "leader.replication.throttled.replicas"
    alter("TOPIC", "mirror", {throttled: "0:1,1:1"}, operation=AlterConfigOpType.APPEND)
    alter("TOPIC", "mirror", {throttled: "0:1,0"}, operation=AlterConfigOpType.SUBTRACT)
    expect(describe("TOPIC", "mirror")[throttled].value, "1:1", "the changed list")


def brokers():
    known = describe("BROKER", BROKER)
    for key in "default.replication.factor", "min.insync.replicas", "transaction.state.log.min.isr":
        expect(known[key].value, "1", key)
    live = {"log.retention.ms": "7000000", "log.cleaner.delete.retention.ms": "5", "log.cleaner.threads": "2",
            "log.flush.interval.ms": "9", "max.connections.per.ip": "900", "num.io.threads": "16",
            "num.network.threads": "4", "num.recovery.threads.per.data.dir": "3", "max.connection.creation.rate": "1000",
            "producer.id.expiration.ms": "100", "log.cleaner.backoff.ms": str(2**63 - 1)}
    alter("BROKER", BROKER, live)
    known = describe("BROKER", BROKER)
    expect({key: known[key].value for key in live if not known[key].is_read_only}, live, "the live configs")
    expect(describe("TOPIC", "mirror")["delete.retention.ms"].value, "5", "a default from the broker")
    alter("BROKER", BROKER, dict.fromkeys(live))


def groups():
    expect(describe("GROUP", "g")["consumer.heartbeat.interval.ms"].value, "5000", "a default")
    configs = {"consumer.session.timeout.ms": "50000", "share.auto.offset.reset": "earliest"}
    alter("GROUP", "g", configs | {"share.record.lock.duration.ms": "1"}, "INVALID_CONFIG")
    expect(overrides("GROUP", "g"), {}, "the configs after a rejected change")
    alter("GROUP", "g", configs)
    expect(overrides("GROUP", "g"), configs, "the group's configs")
    configs |= {"share.auto.offset.reset": "latest", "share.isolation.level": "read_committed",
                "share.delivery.count.limit": "5", "share.partition.max.record.locks": "200",
                "share.renew.acknowledge.enable": "false", "streams.num.standby.replicas": "1"}
    alter("GROUP", "g", configs)
    expect(overrides("GROUP", "g"), configs, "the configs, some of them set to their defaults")
    alter("GROUP", "g", {"errors.deadletterqueue.topic.name": "all"}, "INVALID_CONFIG")
    alter("GROUP", "g", dict.fromkeys(configs))
    expect(overrides("GROUP", "g"), {}, "the configs that are left")


def loggers():
    admin = kafka.KafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    admin.alter_configs([kafka.admin.ConfigResource("BROKER_LOGGER", BROKER, {"root": "WARN", "groups": "DEBUG"})])
    resource = kafka.admin.ConfigResource("BROKER_LOGGER", BROKER)
    levels = admin.describe_configs([resource], config_filter="all")["broker_logger"][BROKER]
    expect([levels[name]["value"] for name in ("root", "groups", "quorum")], ["WARN", "DEBUG", "WARN"], "the levels")
    expect(describe("BROKER", BROKER)["log.level"].value, "warning,groups=debug", "the broker's config")
    admin.close()


topics()
mirror_maker()
brokers()
groups()
loggers()
print("all is well")
