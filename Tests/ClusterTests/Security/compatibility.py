"""Checks old API versions, and requests that Kafka accepts or rejects, with kafka-python's copy of Kafka's schemas."""

import io
import re
import struct

from kafka.net.sasl.scram import ScramClient
from kafka.protocol.schemas import StructField, load_json
from kafka.record.default_records import DefaultRecordBatchBuilder

from secured import SecuredCluster, eventually

UNKNOWN_TOPIC, UNSUPPORTED_VERSION, INVALID_ASSIGNMENT, INVALID_REQUEST, INVALID_TXN_STATE = 3, 35, 39, 42, 48


class Client:
    def __init__(self, connection):
        self.connection, self.stream = connection, connection.makefile("rb")

    def exchange(self, frame):
        """Returns the response frame, or None if the broker closes the connection."""
        self.connection.sendall(struct.pack(">i", len(frame)) + frame)
        size = self.stream.read(4)
        return self.stream.read(struct.unpack(">i", size)[0]) if size else None

    def __call__(self, api, version, **values):
        request, response = load_json(api + "Request"), load_json(api + "Response")
        first, last = StructField.parse_versions(request["flexibleVersions"])
        flexible = first <= version <= last
        form = {"version": version, "compact": flexible, "tagged": flexible}
        frame = self.exchange(
            header(request["apiKey"], version) + b"\0" * flexible + StructField(request).encode(values, **form))
        return StructField(response).decode(io.BytesIO(frame[4 + flexible:]), **form)


def header(key, version):
    return struct.pack(">hhih", key, version, 1, 7) + b"ancient"


def errors(results):
    return [result["error_code"] for result in results]


def partition(topics):
    return topics[0]["partitions"][0]


def check_topics(send):
    def topic(name, count=1, assigned=()):
        return {
            "name": name, "num_partitions": count, "replication_factor": -1,
            "assignments": [{"partition_index": index, "broker_ids": [1]} for index in assigned],
            "configs": [{"name": "retention.ms", "value": "-1"}]}

    def create(version, *topics, validate_only=False):
        return errors(send("CreateTopics", version, topics=topics, timeout_ms=0, validate_only=validate_only)["topics"])

    def delete(*names):
        return errors(send("DeleteTopics", 0, topic_names=names, timeout_ms=0)["responses"])

    assert create(0, topic("twice"), topic("t", 3), topic("twice"), topic("u")) == [INVALID_REQUEST, 0, 0]
    assert create(1, topic("dry"), validate_only=True) == [0]
    assert create(7, topic("gap", -1, [1]), topic("both", 2, [0])) == [INVALID_ASSIGNMENT, INVALID_REQUEST]
    growth = [{"name": "u", "count": 2, "assignments": None}] * 2
    response = send("CreatePartitions", 0, topics=growth, timeout_ms=0, validate_only=False)
    assert errors(response["results"]) == [INVALID_REQUEST]
    assert delete("twice", "dry", "u", "u") == [UNKNOWN_TOPIC, UNKNOWN_TOPIC, INVALID_REQUEST]
    known = send(
        "Metadata", 12, topics=[{"name": "u", "topic_id": None}], allow_auto_topic_creation=False,
        include_topic_authorized_operations=False)["topics"][0]["topic_id"]
    for entries in [("u", None), (None, known)], [("t", known)], [(None, None)]:
        topics = [{"name": name, "topic_id": topic_id} for name, topic_id in entries]
        assert set(errors(send("DeleteTopics", 6, topics=topics, timeout_ms=0)["responses"])) == {INVALID_REQUEST}
    assert delete("u") == [0]

    moves = [{"partition_index": index, "replicas": replicas} for index, replicas in enumerate([[], [7], [1]])]
    response = send("AlterPartitionReassignments", 0, timeout_ms=0, topics=[{"name": "t", "partitions": moves}])
    assert errors(response["responses"][0]["partitions"]) == [INVALID_ASSIGNMENT, INVALID_ASSIGNMENT, 0]
    change = {"name": "segment.ms", "config_operation": 0, "value": "100000"}
    for api in "AlterConfigs", "IncrementalAlterConfigs":
        resources = [{"resource_type": 2, "resource_name": "t", "configs": [change]}] * 2
        assert set(errors(send(api, 0, resources=resources, validate_only=False)["responses"])) == {INVALID_REQUEST}
    resource = {"resource_type": 2, "resource_name": "t", "configuration_keys": ["retention.ms", "segment.ms"]}
    configs = send("DescribeConfigs", 0, resources=[resource])["results"][0]["configs"]
    assert {config["name"]: config["is_default"] for config in configs} == {"retention.ms": False, "segment.ms": True}


def produce(send, timestamps, acks=-1, transactional_id=None, producer=(-1, -1)):
    """Writes to t-0 with a timeout of 0, and returns the error code."""
    is_transactional = producer[0] >= 0
    builder = DefaultRecordBatchBuilder(2, 0, is_transactional, *producer, 0 if is_transactional else -1, 1 << 20)
    for index, timestamp in enumerate(timestamps):
        builder.append(index, timestamp, None, b"x", [])
    topics = [{"name": "t", "partition_data": [{"index": 0, "records": bytes(builder.build())}]}]
    response = send("Produce", 3, transactional_id=transactional_id, acks=acks, timeout_ms=0, topic_data=topics)
    return response["responses"][0]["partition_responses"][0]["error_code"]


def check_offsets(send):
    def offsets(timestamp, count=1):
        wanted = {"partition_index": 0, "timestamp": timestamp, "max_num_offsets": count}
        found = partition(send("ListOffsets", 0, replica_id=-1, topics=[{"name": "t", "partitions": [wanted]}])["topics"])
        return found["error_code"] or found["old_style_offsets"]

    eventually("the partition has a leader", lambda: offsets(-1, 5) == [0])
    assert produce(send, [-5_000], acks=1) == 0
    assert produce(send, [1_000, 2_000], transactional_id="unused") == 0
    assert [offsets(time) for time in (-2, -1, 1_500, 9_000, -3)] == [[0], [3], [2], [3], UNSUPPORTED_VERSION]
    assert [offsets(-1, count) for count in (-1, 0, 2**31 - 1)] == [[], [], [3, 0]]
    for version in 0, 1:
        topics = [{"topic": "t", "partitions": [{"partition": 0, "leader_epoch": 0}]}]
        assert partition(send("OffsetForLeaderEpoch", version, topics=topics)["topics"])["end_offset"] == 3
        send("FindCoordinator", 0, key="g")
        entry = {"partition_index": 0, "committed_offset": version + 1, "commit_timestamp": -1, "committed_metadata": ""}
        eventually("the offset is committed", lambda: not partition(send(
            "OffsetCommit", version, group_id="g", generation_id_or_member_epoch=-1, member_id="",
            topics=[{"name": "t", "partitions": [entry]}])["topics"])["error_code"])
        response = send("OffsetFetch", 0, group_id="g", topics=[{"name": "t", "partition_indexes": [0]}])
        assert partition(response["topics"])["committed_offset"] == version + 1


def check_transactions(send):
    producer = {"transactional_id": "x"}

    def initialize():
        send("FindCoordinator", 1, key="x", key_type=1)
        producer.update(send("InitProducerId", 0, transactional_id="x", transaction_timeout_ms=600_000))
        return not producer["error_code"]

    def add(partitions, verify_only):
        transaction = producer | {"verify_only": verify_only, "topics": [{"name": "t", "partitions": partitions}]}
        result = send("AddPartitionsToTxn", 4, transactions=[transaction])["results_by_transaction"][0]
        return [entry["partition_error_code"] for entry in result["topic_results"][0]["results_by_partition"]]

    eventually("the producer is initialized", initialize)
    assert add([0], verify_only=False) == [0]
    assert add([0, 1, 0], verify_only=True) == [0, INVALID_TXN_STATE, 0]
    assert produce(send, [3_000], 1, "x", (producer["producer_id"], producer["producer_epoch"])) == 0


def check_acls(cluster, send):
    acl = {"resource_name": "t", "principal": "User:b", "host": "*", "operation": 3, "permission_type": 3}
    creations = [acl | {"resource_type": topic_or_cluster} for topic_or_cluster in (2, 4)]
    assert errors(send("CreateAcls", 0, creations=creations)["results"]) == [0, INVALID_REQUEST]
    # The broker deletes this many in two controller requests.
    for operation in "read", "write":
        cluster.run(f"acl add --user b --allow {operation} --prefix" + "".join(f" --topic p{n}" for n in range(130)))
    everything = {
        "resource_type_filter": 1, "resource_name_filter": None, "pattern_type_filter": 1, "principal_filter": "User:b",
        "host_filter": None, "operation": 1, "permission_type": 1}

    def count(version):
        return sum(len(resource["acls"]) for resource in send("DescribeAcls", version, **everything)["resources"])

    eventually("the broker has all ACLs", lambda: count(1) == 261)
    assert count(0) == 1
    for version, left in (0, 260), (1, 0):
        assert errors(send("DeleteAcls", version, filters=[everything])["filter_results"]) == [0]
        eventually("the ACLs are deleted", lambda: count(1) == left)


def check_bare_sasl(cluster):
    def connect(mechanism):
        client = Client(cluster.connect("SASL_SSL"))
        assert client("SaslHandshake", 0, mechanism=mechanism)["error_code"] == 0
        return client

    # The PLAIN message is shorter than a request header.
    plain = connect("PLAIN")
    assert plain.exchange(b"\0a\0b") == b""
    scram, steps = connect("SCRAM-SHA-256"), ScramClient("a", "b", "SCRAM-SHA-256")
    steps.process_server_first_message(scram.exchange(steps.first_message()))
    steps.process_server_final_message(scram.exchange(steps.final_message()))
    for client in plain, scram:
        assert errors(client("Metadata", 0, topics=[{"name": "t"}])["topics"]) == [0]
    assert connect("PLAIN").exchange(b"\0a\0wrong") is None
    assert connect("PLAIN").exchange(header(16, 0)) is None


def check_rejections(cluster):
    for key, version in (1, 3), (1, 3), (38, 0), (3, 1):
        assert Client(cluster.connect("PLAINTEXT")).exchange(header(key, version)) is None
    warnings = re.findall(r"(\w+) Kafka request.* api=(\w+) client=ancient .*version=(\d+)", cluster.log(1))
    assert warnings == [("Unsupported", "Fetch", "3"), ("Unsupported", "38", "0"), ("Invalid", "Metadata", "1")], warnings
    eventually("the requests are counted", lambda: 'method="Fetch",error="UNSUPPORTED_VERSION"} 2' in cluster.call(
        "/metrics", None, None, "SSL", 1, "admin")[1])


def old_versions_and_rejections_match_kafka(binary):
    with SecuredCluster(binary, brokers=[1]) as cluster:
        cluster.run("user create a", text="b\n")
        cluster.run("acl add --user a --allow describe --topic t")
        send = Client(cluster.connect("SSL", 1, "admin"))
        credential = {"name": "c", "mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": b"any length"}
        assert errors(send("AlterUserScramCredentials", 0, deletions=[], upsertions=[credential])["results"]) == [0]
        check_topics(send)
        check_offsets(send)
        check_transactions(send)
        check_acls(cluster, send)
        check_bare_sasl(cluster)
        check_rejections(cluster)
