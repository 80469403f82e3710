#!/usr/bin/env python3
"""Runs the admin clients of kafka-python and librdkafka against a cluster of two brokers.

    admin.py BOOTSTRAP
"""

import sys

import confluent_kafka as librdkafka
import confluent_kafka.admin as librdkafka_admin
import kafka
import kafka.admin

BOOTSTRAP = sys.argv[1]


def expect(found, wanted, what):
    if found != wanted:
        sys.exit(f"{what}: found {str(found)[:500]}, not {str(wanted)[:500]}")


def write(topic, count):
    producer = kafka.KafkaProducer(bootstrap_servers=BOOTSTRAP)
    for index in range(count):
        producer.send(topic, str(index).encode(), partition=0).get(20)
    producer.close()


def use_kafka_python():
    admin = kafka.KafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    retention = {"retention.ms": "3600000"}
    made = admin.create_topics({"one": {"num_partitions": 2, "configs": retention}})["topics"][0]
    expect((made["num_partitions"], made["replication_factor"]), (2, 2), "the new topic")
    admin.create_partitions({"one": 3})
    expect(len(admin.describe_topics(["one"])[0]["partitions"]), 3, "partitions")
    pages = admin.describe_topic_partitions(["one"], response_partition_limit=2)
    expect(pages["next_cursor"]["partition_index"], 2, "the next page")

    topic = kafka.admin.ConfigResource("TOPIC", "one")
    known = admin.describe_configs([topic])["topic"]["one"]
    expect({name: entry["value"] for name, entry in known.items()}, retention, "configs")
    change = kafka.admin.ConfigResource("TOPIC", "one", {"cleanup.policy": ("APPEND", "compact")})
    expect(admin.alter_configs([change]), {"topic": {"one": "OK"}}, "a change")
    known = admin.describe_configs([topic], include_synonyms=True)["topic"]["one"]
    expect(known["cleanup.policy"]["value"], "delete,compact", "the changed config")
    expect(known["cleanup.policy"]["config_source"], "DYNAMIC_TOPIC_CONFIG", "its source")
    expect(known["cleanup.policy"]["config_type"], "LIST", "its type")
    # The non-incremental AlterConfigs replaces all configs.
    change = kafka.admin.ConfigResource("TOPIC", "one", {"segment.ms": "100000"})
    admin._manager.run(admin._send_alter_configs_requests, [change], False, False)
    known = admin.describe_configs([topic])["topic"]["one"]
    expect(list(known), ["segment.ms"], "the configs that are left")
    for broker in admin.describe_cluster()["brokers"]:
        name = str(broker.get("broker_id", broker.get("node_id")))
        resource = kafka.admin.ConfigResource("BROKER", name)
        known = admin.describe_configs([resource], config_filter="all")["broker"][name]
        expect(known["node.id"]["value"], name, "a broker's own setting")
        expect(known["node.id"]["read_only"], True, "a broker's own setting")
        expect(known["log.retention.ms"]["config_type"], "LONG", "a type")

    write("one", 10)
    start = kafka.TopicPartition("one", 0)
    admin.delete_records({start: 4})
    consumer = kafka.KafkaConsumer(bootstrap_servers=BOOTSTRAP)
    expect(consumer.beginning_offsets([start]), {start: 4}, "the first record that is left")
    consumer.close()

    replicas = admin.describe_topics(["one"])[0]["partitions"][0]["replica_nodes"]
    admin.alter_partition_reassignments({start: replicas[::-1]})
    while admin.list_partition_reassignments():
        pass
    left = admin.describe_topics(["one"])[0]["partitions"][0]["replica_nodes"]
    expect(left, replicas[::-1], "the replicas after a reassignment")
    disks = admin.describe_log_dirs()
    expect(len(disks), 2, "the brokers with disks")
    expect("leader_id" in str(admin.describe_metadata_quorum()), True, "the quorum")

    offsets = {start: kafka.OffsetAndMetadata(7, "seven", -1)}
    admin.alter_group_offsets("tools", offsets)
    expect(admin.list_group_offsets(["tools"])["tools"][start].offset, 7, "a committed offset")
    expect([each["group_id"] for each in admin.list_groups()], ["tools"], "the groups")
    expect(admin.describe_groups(["tools"])["tools"]["group_state"], "Empty", "a group's state")
    admin.delete_group_offsets("tools", [start])
    admin.alter_group_offsets("tools", offsets)
    admin.delete_groups(["tools"])
    expect(admin.list_groups(), [], "the groups that are left")
    admin.delete_topics(["one"])
    expect("one" in admin.list_topics(), False, "the deleted topic")
    admin.close()


def use_librdkafka():
    admin = librdkafka_admin.AdminClient({"bootstrap.servers": BOOTSTRAP})

    def all_of(futures):
        return {key: future.result(20) for key, future in futures.items()}

    new = librdkafka_admin.NewTopic("two", 2, config={"retention.ms": "3600000"})
    all_of(admin.create_topics([new]))
    all_of(admin.create_partitions([librdkafka_admin.NewPartitions("two", 3)]))
    described = admin.describe_topics(librdkafka.TopicCollection(["two"]))["two"].result(20)
    expect(len(described.partitions), 3, "partitions")
    entry = librdkafka_admin.ConfigEntry(
        "retention.ms", "5000", incremental_operation=librdkafka_admin.AlterConfigOpType.SET
    )
    topic = librdkafka_admin.ConfigResource("TOPIC", "two", incremental_configs=[entry])
    all_of(admin.incremental_alter_configs([topic]))
    known = list(all_of(admin.describe_configs([topic])).values())[0]
    expect(known["retention.ms"].value, "5000", "the changed config")
    expect(known["segment.ms"].is_default, True, "an unchanged config")

    write("two", 5)
    end = librdkafka.TopicPartition("two", 0)
    latest = all_of(admin.list_offsets({end: librdkafka_admin.OffsetSpec.latest()}))
    expect(latest[end].offset, 5, "the end")
    deleted = all_of(admin.delete_records([librdkafka.TopicPartition("two", 0, 3)]))
    expect(deleted[end].low_watermark, 3, "the first record that is left")
    cluster = admin.describe_cluster().result(20)
    expect(len(cluster.nodes), 2, "the brokers")

    committed = librdkafka.TopicPartition("two", 0, 4)
    group = librdkafka.ConsumerGroupTopicPartitions("tools", [committed])
    all_of(admin.alter_consumer_group_offsets([group]))
    group = librdkafka.ConsumerGroupTopicPartitions("tools")
    found = admin.list_consumer_group_offsets([group])["tools"].result(20)
    expect([each.offset for each in found.topic_partitions], [4], "a committed offset")
    listed = admin.list_consumer_groups().result(20)
    expect(([each.group_id for each in listed.valid], listed.errors), (["tools"], []), "groups")
    described = admin.describe_consumer_groups(["tools"])["tools"].result(20)
    expect(described.state, librdkafka.ConsumerGroupState.EMPTY, "a group's state")
    all_of(admin.delete_consumer_groups(["tools"]))
    all_of(admin.delete_topics(["two"]))
    expect("two" in admin.list_topics(timeout=10).topics, False, "the deleted topic")


use_kafka_python()
use_librdkafka()
print("all is well")
