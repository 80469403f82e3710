"""Scenarios for the Kafka APIs that manage the quorum, quotas and brokers, with requests to specific nodes."""

import base64
import io
import json
import re
import ssl
import struct
from pathlib import Path

from kafka.protocol.schemas import StructField, load_json

import contract
from secured import CONTROLLER, HOST, SecuredCluster, basic, certify, eventually

DENIED, INVALID_REQUEST, THROTTLED, INVALID_UPDATE, OTHER_CLUSTER = 31, 42, 89, 95, 104
OTHER_ENDPOINT, DUPLICATE_VOTER, VOTER_NOT_FOUND = 114, 126, 127
INVALID_CONFIG, POLICY_VIOLATION = 40, 44


def request(connection, name, version, **values):
    """Sends a flexible version that kafka-python encodes from Kafka's definitions, and returns the decoded response."""
    form = {"version": version, "compact": True, "tagged": True}
    data = struct.pack(">hhihb", contract.KAFKA[name].key, version, 1, -1, 0)
    data += StructField(load_json(name + "Request")).encode(values, **form)
    connection.sendall(struct.pack(">i", len(data)) + data)
    stream = connection.makefile("rb")
    body = stream.read(struct.unpack(">i", stream.read(4))[0])[4 if name == "ApiVersions" else 5:]
    return StructField(load_json(name + "Response")).decode(io.BytesIO(body), **form)


def errors(connection, api, version, /, **values):
    numbers, _ = contract.KAFKA[api].ask(connection, version, **{"topicID": bytes(16)} | values)
    return {value for kind, value in numbers if kind == "error"} - {0}


def authenticate(cluster, user, node):
    eventually("the node knows the user", lambda: cluster.call("/metrics", None, basic(user), node=node)[0] in (200, 403))
    connection = cluster.connect("SASL_SSL", node)
    assert not errors(connection, "SaslHandshake", 1, mechanism="PLAIN")
    assert not errors(connection, "SaslAuthenticate", 1, authBytes=f"\0{user}\0{user}-password")
    return connection


def is_rejected(cluster):
    try:
        with cluster.connect("PLAINTEXT") as connection:
            return contract.KAFKA["ApiVersions"].ask(connection, 0) is None
    except ConnectionError:
        return True


def controllers_serve_kafka_admin_clients(binary):
    def controllers(connection):
        found = request(connection, "DescribeCluster", 1, include_cluster_authorized_operations=False, endpoint_type=2)
        return found["controller_id"], {node["broker_id"]: node["port"] for node in found["brokers"]}

    def voters():
        quorum = json.loads(cluster.call("Quorum/DescribeQuorum", {}, None, "SSL", 1, "admin")[1])
        return sorted(voter["id"] for voter in quorum["voters"])

    new = CONTROLLER + 1
    with SecuredCluster(binary, brokers=[1]) as cluster:
        cluster.add_observer(new)
        cluster.add_user("viewer", "--allow describe --cluster")
        # Created last: a node that knows this user also has the ACL above.
        cluster.add_user("mallory")
        strangers = [authenticate(cluster, "mallory", node) for node in (CONTROLLER, new)]
        strangers.append(cluster.connect("PLAINTEXT", CONTROLLER))
        versions = list(contract.offered(strangers[0]))
        assert len(versions) > 50 and "Metadata" not in {api.name for api, _ in versions}
        for api, version in versions:
            assert api.ask(cluster.connect("SASL_SSL", CONTROLLER), version, topicID=bytes(16)) is None, api.name
            for connection in strangers:
                found = errors(connection, api.name, version, endpointType=2)
                # Version 0 can only ask for brokers.
                allowed = {INVALID_REQUEST} if (api.name, version) == ("DescribeCluster", 0) else {29, DENIED}
                assert found and found <= allowed, (api.name, version, found)

        broker, active, standby = (cluster.connect("SSL", node, "admin") for node in (1, CONTROLLER, new))
        assert controllers(standby) == (CONTROLLER, {node: cluster.ports[node]["SSL"] for node in (CONTROLLER, new)})
        assert controllers(authenticate(cluster, "viewer", new)) == (new, {new: cluster.ports[new]["SASL_SSL"]})
        assert errors(active, "DescribeCluster", 1, endpointType=1) == {OTHER_ENDPOINT}
        assert errors(broker, "DescribeCluster", 1, endpointType=2) == {OTHER_ENDPOINT}
        assert not errors(standby, "DescribeConfigs", 4, resourceType=4, resourceName=str(new))
        for node, connection in (CONTROLLER, active), (new, standby):
            assert not errors(
                connection, "IncrementalAlterConfigs", 1, resourceType=8, resourceName=str(node), name="root", value="WARN")
            assert re.search(r"log\.level +warn", cluster.run(f"config describe --broker {node}"))

        directory = re.search(r"directory.id=(\S+)", Path(f"data-{new}/meta.properties").read_text())[1]
        voter = {
            "clusterID": "secured", "voterID": new, "topicID": base64.urlsafe_b64decode(directory + "=="),
            "host": HOST, "port": cluster.ports[new]["SSL"]}
        for connection in (broker, active, standby):
            found = request(connection, "ApiVersions", 3, client_software_name="test", client_software_version="1")
            levels = {feature["name"]: feature["max_version_level"] for feature in found["finalized_features"]}
            wanted = {"kraft.version": 1, "metadata.version": 25, "millrace.metadata.version": 7}
            assert wanted.items() <= levels.items(), levels
            for name, level in wanted.items():
                assert not errors(connection, "UpdateFeatures", 1, feature=name, maxVersionLevel=level, upgradeType=1)
            assert errors(connection, "UpdateFeatures", 0, feature="metadata.version", maxVersionLevel=7) == {INVALID_UPDATE}

            assert errors(connection, "AddRaftVoter", 0, **voter | {"clusterID": "other"}) == {OTHER_CLUSTER}
            assert errors(connection, "AddRaftVoter", 0, **voter | {"topicID": bytes(16)}) == {INVALID_REQUEST}
            assert not errors(connection, "AddRaftVoter", 0, **voter) and voters() == [CONTROLLER, new]
            assert errors(connection, "AddRaftVoter", 0, **voter) == {DUPLICATE_VOTER}
            assert errors(connection, "RemoveRaftVoter", 0, **voter | {"topicID": b"x" * 16}) == {VOTER_NOT_FOUND}
            assert not errors(connection, "RemoveRaftVoter", 0, **voter) and voters() == [CONTROLLER]
        for operation in ("kafka/AddRaftVoter", "kafka/RemoveRaftVoter"):
            eventually("the change is audited", lambda: cluster.audit(operation=operation, resource=f"voter:{new}"))


def kafka_admin_clients_manage_quotas(binary):
    def alter(entity, validate_only=False, times=1, **limits):
        entry = {
            "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity.items()],
            "ops": [{"key": key, "value": value or 0, "remove": value is None} for key, value in limits.items()]}
        response = request(operator, "AlterClientQuotas", 1, entries=[entry] * times, validate_only=validate_only)
        return response["entries"][0]["error_code"]

    def describe(*components, strict=False):
        components = [dict(zip(("entity_type", "match_type", "match"), component)) for component in components]
        response = request(operator, "DescribeClientQuotas", 1, components=components, strict=strict)
        return response["error_code"] or [
            ({part["entity_type"]: part["entity_name"] for part in entry["entity"]},
             {value["key"]: value["value"] for value in entry["values"]}) for entry in response["entries"]]

    with SecuredCluster(binary, brokers=[1]) as cluster:
        cluster.add_user("operator", "--allow alter-configs --cluster", "--allow create,delete --topic *")
        operator = authenticate(cluster, "operator", 1)
        assert describe() == []
        quotas = address, client, default, user, both = [
            ({"ip": "0:0:0:0:0:0:0:2"}, {"connection_creation_rate": 5}),
            ({"client-id": "c"}, {"consumer_byte_rate": 2.0 ** 63}),
            ({"user": None}, {"producer_byte_rate": 1_000_000}),
            ({"user": "CN=a"}, {"request_percentage": 12.5, "controller_mutation_rate": 0.1, "producer_byte_rate": 7}),
            ({"user": "CN=a", "client-id": None}, {"request_percentage": 200})]
        for entity, limits in quotas:
            assert alter(entity, **limits) == 0, entity
        assert describe(("user", 2, None)) == [default, user, both]
        assert describe(("user", 0, "CN=a"), strict=True) == [user]
        assert describe(("user", 1, None)) == [default] and describe(("user", 0, "*")) == []
        assert describe(("client-id", 2, None), strict=True) == [client] and describe(("ip", 2, None)) == [address]
        assert describe(("ip", 2, None), ("user", 2, None)) == describe(("user", 0, None)) == INVALID_REQUEST
        for value in (0, -1, 1.5, 1e300, float("nan"), float("inf")):
            assert alter({"user": "b"}, consumer_byte_rate=1, producer_byte_rate=value) == INVALID_REQUEST, value
        for entity in ({}, {"user": ""}, {"user": "*"}, {"topic": "t"}, {"ip": "::2"}, {"ip": "::2", "user": "b"}):
            assert alter(entity, producer_byte_rate=1) == INVALID_REQUEST, entity
        assert alter({"user": "b"}, unknown=1) == alter({"user": "b"}, times=2, request_rate=1) == INVALID_REQUEST
        assert alter({"user": "b"}, unknown=None) == alter({"user": "b"}, validate_only=True, request_rate=1) == 0
        assert describe() == quotas and "12.5" in cluster.run("quota list")
        for entity, limits in quotas:
            assert alter(entity, **dict.fromkeys(limits)) == 0
        assert describe() == []
        eventually("the change is audited", lambda: cluster.audit(
            operation="kafka/AlterClientQuotas", resource="ip:0:0:0:0:0:0:0:2"))

        assert alter({"user": "operator"}, controller_mutation_rate=0.001) == 0
        statuses = [cluster.call("Admin/CreateTopic", {"name": name}, basic("operator"))[0] for name in "ab"]
        assert statuses == [200, 429] and errors(operator, "DeleteTopics", 5, topicNames="a") == {THROTTLED}
        assert alter({"user": "operator"}, controller_mutation_rate=0.002) == 0
        assert not errors(operator, "DeleteTopics", 5, topicNames="a")
        assert errors(operator, "CreateTopics", 6) == {THROTTLED}

        cluster.run("quota set --user operator --client-id slow --request-percentage 0.00001")
        eventually("request time is throttled", lambda: "request_percentage" in cluster.open(
            "Broker/Metadata", {}, basic("operator"), headers={"client-id": "slow"}).headers.get("millrace-throttled", ""))
        assert alter({"ip": HOST}, connection_creation_rate=1) == 0
        eventually("a connection is rejected", lambda: is_rejected(cluster))
        assert alter({"ip": HOST}, connection_creation_rate=None) == 0
        eventually("connections are accepted", lambda: not any(is_rejected(cluster) for _ in range(5)))


def kafka_admin_clients_reconfigure_brokers(binary):
    def alter(broker, name, value, validate_only=False):
        config = {"name": name, "config_operation": int(value is None), "value": value}
        resources = [{"resource_type": 4, "resource_name": broker, "configs": [config]}]
        response = request(admin, "IncrementalAlterConfigs", 1, resources=resources, validate_only=validate_only)
        return response["responses"][0]["error_code"]

    def create(configs, validate_only):
        topic = {"name": "t", "num_partitions": 1, "replication_factor": 1, "assignments": [],
                 "configs": [{"name": name, "value": value} for name, value in configs.items()]}
        return request(admin, "CreateTopics", 5, topics=[topic], timeout_ms=0, validate_only=validate_only)["topics"][0]

    cluster = SecuredCluster(binary, brokers=[1, 2])
    with open("2.properties", "a") as file:
        file.write("socket.request.max.bytes=2000000\n")
    with cluster:
        admin = cluster.connect("SSL", 1, "admin")
        eventually("the other broker's limit holds", lambda: alter("", "message.max.bytes", "3000000", True) == INVALID_CONFIG)
        assert "broker 2" in create({"max.message.bytes": "3000000"}, False)["error_message"]
        validated, created = (create({"max.message.bytes": "1900000"}, only)["configs"] for only in (True, False))
        assert validated and validated == created, (validated, created)

        store = "listener.name.ssl.ssl.keystore.location"
        certify("next", "/CN=node")
        assert alter("1", store, "next.pem") == alter("1", "listeners", "SSL://:1") == INVALID_CONFIG
        assert alter("2", store, "node.pem") == INVALID_REQUEST
        Path("next.pem").replace("node.pem")
        assert alter("1", store, "node.pem") == INVALID_CONFIG
        Path("next.key").replace("node.key")
        assert alter("1", store, "node.pem") == 0
        assert cluster.connect("SSL").getpeercert(True) == ssl.PEM_cert_to_DER_cert(Path("node.pem").read_text())
        assert alter("1", "listener.name.sasl_ssl.ssl.truststore.location", "ca.pem") == alter("1", store, None) == 0

        assert alter("", "max.connection.creation.rate", "1") == 0
        eventually("a connection is rejected", lambda: is_rejected(cluster))
        assert alter("", "max.connection.creation.rate", None) == 0
        eventually("connections are accepted", lambda: not any(is_rejected(cluster) for _ in range(5)))


def a_hidden_share_group_is_not_deleted_by_a_retry(binary):
    with SecuredCluster(binary, brokers=[1]) as cluster:
        cluster.run("topic create jobs")
        admin = cluster.connect("SSL", 1, "admin")
        eventually("there is a coordinator", lambda: not errors(admin, "FindCoordinator", 3, key="g", keyType=0))
        eventually("the share group has an offset", lambda: not errors(
            admin, "AlterShareGroupOffsets", 0, groupID="g", name="jobs", startOffset=0))
        partition = {"partition_index": 0, "committed_offset": 0, "committed_leader_epoch": -1, "committed_metadata": ""}
        eventually("the consumer group has an offset", lambda: not request(
            admin, "OffsetCommit", 8, group_id="g", generation_id_or_member_epoch=-1, member_id="", group_instance_id=None,
            topics=[{"name": "jobs", "partitions": [partition]}])["topics"][0]["partitions"][0]["error_code"])
        # This user may not describe the topic, and so sees a share group without offsets.
        cluster.run("acl add --user janitor --allow delete --group g")
        cluster.add_user("janitor")
        janitor = authenticate(cluster, "janitor", 1)
        for _ in range(2):
            assert errors(janitor, "DeleteGroups", 2, groupIDs="g") == {POLICY_VIOLATION}
