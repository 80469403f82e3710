"""scenarios.py MILLRACE DIRECTORY NAME runs one of the functions below in an empty directory."""

import base64
import itertools
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import kafka
from confluent_kafka import admin

import contract
import keystores
from compatibility import old_versions_and_rejections_match_kafka
from kafka_admin import (
    a_hidden_share_group_is_not_deleted_by_a_retry, controllers_serve_kafka_admin_clients,
    kafka_admin_clients_manage_quotas, kafka_admin_clients_reconfigure_brokers)
from scram import check_that_a_proof_cannot_be_replayed
from secured import BROKERS, CONTROLLER, SecuredCluster, basic, certify, eventually

RECORD = {"topic": "t", "records": [{"value": {"text": "x"}}]}


def send(settings, topic="t", values=(b"x",)):
    """Produces with librdkafka; returns the error names."""
    errors = []
    producer = confluent_kafka.Producer(settings | {"enable.idempotence": True})
    for value in values:
        producer.produce(topic, value, on_delivery=lambda error, _: error and errors.append(error.name()))
    assert producer.flush(60) == 0
    return errors


def is_closed(connection):
    """Waits until the broker closes a connection on which the client sends nothing."""
    try:
        return connection.recv(1) == b""
    except (ConnectionError, ssl.SSLError):
        return True


def nothing_is_served_that_is_not_allowed(binary):
    name = contract.NAME
    with SecuredCluster(binary) as cluster:
        cluster.run(f"topic create {name} --partitions 1")
        cluster.run(f"produce {name}", text="confidential\n")
        cluster.run(f"consume {name} --group {name} --from-beginning --exit-at-end")
        cluster.add_user("mallory", "--allow read,delete,alter,create,alter-configs --topic own --group own")
        topic = json.loads(cluster.run(f"topic describe {name} --output json"))["topicId"]
        topic = base64.urlsafe_b64decode(topic + "==")
        strangers = [("PLAINTEXT", None), ("SSL", None), ("SASL_SSL", None), ("SASL_SSL", basic("mallory"))]
        calls = [*contract.methods(), *((page, None) for page in contract.pages())]
        assert len(calls) > 60
        eventually("the controller knows the user", lambda: cluster.call(
            "/metrics", None, basic("mallory"), node=CONTROLLER)[0] == 403)
        served = set()
        for (listener, proof), node, (path, body) in itertools.product(strangers, (1, CONTROLLER), calls):
            status, text = cluster.call(path, body, proof, listener, node, headers={"millrace-forwarded": "1"})
            if "has no method" in text:
                continue
            served.add(path)
            lists = path.endswith(("Broker/Metadata", "ListGroups", "/List")) and (proof or listener != "SASL_SSL")
            if path.endswith("/DescribeCaller"):
                caller = json.loads(text)
                assert caller["user"] == ("mallory" if proof else "ANONYMOUS") and "clusterOperations" not in caller, text
                assert caller.get("authenticationRequired", False) == (listener == "SASL_SSL" and not proof), text
                assert caller.get("authenticationMethods", []) == ([] if listener == "PLAINTEXT" else ["password", "token"]), text
            elif lists or path in ("/healthz", "/readyz"):
                assert status in (200, 503) and name not in text, (path, text)
            else:
                assert status in (401, 403), (listener, proof, node, path, status, text)
        assert served == {path for path, _ in calls}
        # Reflection needs no permission, but the listener's authentication; after that, it rejects JSON.
        for version, (proof, status) in itertools.product(("v1", "v1alpha"), ((None, 401), (basic("mallory"), 501))):
            assert cluster.call(f"/grpc.reflection.{version}.ServerReflection/ServerReflectionInfo", {}, proof)[0] == status
        # The console's static files contain no data, so they need no authentication.
        assert cluster.call("/console/", None, None, "SASL_SSL")[0] == 200
        # The console has its own sign-in form; a Basic challenge would open the browser's dialog.
        for headers, scheme in ({}, "Basic"), ({"origin": "https://localhost"}, "Bearer"):
            assert cluster.open("Broker/Metadata", {}, headers=headers).headers["www-authenticate"].startswith(scheme)
        denials = json.loads(cluster.call("/millrace.v1.Access/DescribeDenials", {}, None, "SSL", 1, "admin")[1])
        assert any(denial["user"] == "mallory" and "may not" in denial["reason"] for denial in denials["denials"])
        # Even a super user cannot call internal methods.
        for path, body in calls:
            for node in (1, CONTROLLER) if ".internal." in path else ():
                assert cluster.call(path, body, None, "SSL", node, "admin")[0] in (403, 404), path

        anonymous, known = cluster.connect("PLAINTEXT"), cluster.connect("SASL_SSL")
        contract.KAFKA["SaslHandshake"].ask(known, 1, mechanism="PLAIN")
        contract.KAFKA["SaslAuthenticate"].ask(known, 1, authBytes="\0mallory\0mallory-password")
        versions = list(contract.offered(anonymous))
        assert len(versions) > 150
        for api, version in versions:
            assert api.ask(cluster.connect("SASL_SSL"), version, topicID=topic) is None, api.name
            for connection in (anonymous, known):
                told = api.ask(connection, version, topicID=topic)
                assert told, f"{api.name} {version} closed the connection"
                numbers, answer = told
                errors = {value for kind, value in numbers if kind == "error"} - {0}
                assert b"confidential" not in answer
                # The first three are open to all clients; early versions of the last have no error field.
                lists = ("DescribeCluster", "ListGroups", "ListTransactions")
                if api.name in lists or api.name == "DescribeLogDirs" and version < 3:
                    assert name.encode() not in answer, api.name
                else:
                    assert errors and errors <= {29, 30, 31, 53}, (api.name, version, errors)
        assert cluster.run(f"consume {name} --from-beginning --exit-at-end") == "confidential\n"
        assert name in cluster.run("group list") and name not in cluster.run("acl list") + cluster.run("user list")
        print(f"{len(calls)} methods and pages, {len(versions)} versions of Kafka's APIs")


def every_way_to_sign_in_works_until_it_is_taken_away(binary):
    with SecuredCluster(binary) as cluster:
        cluster.run("topic create t --partitions 1")
        cluster.add_user("alice", "--allow read,write --topic t")
        certify("alice", "/CN=Alice")
        token = cluster.issuer.token("alice")
        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"):
            assert send(cluster.kafka("alice", mechanism)) == []
        assert send(cluster.kafka("", "OAUTHBEARER") | {"oauth_cb": lambda _: (token, time.time() + 600)}) == []
        assert send({
            "bootstrap.servers": cluster.address("SSL"), "security.protocol": "SSL", "ssl.ca.location": "ca.pem",
            "ssl.certificate.location": "alice.pem", "ssl.key.location": "alice.key"}) == []
        producer = kafka.KafkaProducer(
            bootstrap_servers=cluster.address("SASL_SSL"), security_protocol="SASL_SSL", ssl_cafile="ca.pem",
            sasl_mechanism="SCRAM-SHA-512", sasl_plain_username="alice", sasl_plain_password="alice-password")
        producer.send("t", b"x").get(30)
        producer.close()
        for node, proof in itertools.product(BROKERS, (basic("alice"), "Bearer " + token)):
            assert cluster.call("Broker/Produce", RECORD, proof, node=node)[0] == 200
        Path("token").write_text(token + "\n")
        for proof in ("token.file=token", "cluster.secret.file=secret"):
            Path("profile").write_text(
                f"bootstrap.servers={cluster.address('SASL_SSL')}\nssl.ca.location=ca.pem\n{proof}\n")
            subprocess.run([binary, "produce", "t", "--profile", "profile"], input=b"x\n", check=True)
        assert cluster.run("consume t --from-beginning --exit-at-end", "alice") == "x\n" * 14

        # Each listener advertises its own addresses.
        for listener in ("PLAINTEXT", "SSL", "SASL_SSL"):
            ports = [cluster.ports[node][listener] for node in BROKERS]
            for method, body in (("Broker/Metadata", {}), ("Admin/DescribeCluster", {})):
                text = cluster.call(method, body, "Node a-secret-of-this-cluster", listener)[1]
                assert all(f'"port":{port}' in text for port in ports), text

        wrong = [
            basic("alice", "guess"), basic("nobody"), "Basic ?", "Node " + "x" * 24, "Bearer " + token[:-8] + "A" * 8,
            "Bearer " + cluster.issuer.token("alice", exp=1), "Bearer " + cluster.issuer.token("alice", aud="other")]
        for proof in wrong:
            assert cluster.call("Broker/Produce", RECORD, proof)[0] == 401, proof
        assert "only over TLS" in cluster.call("Broker/Produce", RECORD, basic("alice"), "PLAINTEXT")[1]
        assert "invalid user name or password for 'bob'" in cluster.run("produce t", "bob", "x\n", code=1)
        certify("forged", "/CN=admin", None)
        try:
            status = cluster.call("/metrics", listener="SSL", certificate="forged")[0]
        except OSError:
            status = None
        assert status is None

        leader = json.loads(cluster.run("topic describe t --output json"))["partitions"][0]["leader"]
        stream = cluster.open("Broker/FetchStream", {"topic": "t", "offset": 14}, basic("alice"), node=leader)
        stream.readline()
        connection = cluster.connect("SASL_SSL")
        contract.KAFKA["SaslHandshake"].ask(connection, 1, mechanism="PLAIN")
        contract.KAFKA["SaslAuthenticate"].ask(connection, 1, authBytes="\0alice\0alice-password")
        assert contract.KAFKA["ListGroups"].ask(connection, 0)
        cluster.run("user alter alice --password", text="new\n")
        cluster.run("produce t", text="afterwards\n")
        assert b"afterwards" not in stream.read()
        assert is_closed(connection)
        assert cluster.call("Broker/Produce", RECORD, basic("alice"))[0] == 401
        assert cluster.call("Broker/Produce", RECORD, basic("alice", "new"))[0] == 200
        cluster.run("user delete alice")
        assert cluster.call("Broker/Produce", RECORD, basic("alice", "new"))[0] == 401
        assert "alice-password" not in cluster.log() and "a-secret-of" not in cluster.log()


def what_waits_ends_with_its_access(binary):
    with SecuredCluster(binary) as cluster:
        for topic in ("t", "hidden"):
            cluster.run(f"topic create {topic} --partitions 1")
        cluster.add_user("alice", "--allow read --topic t --group q")
        leader = json.loads(cluster.run("topic describe t --output json"))["partitions"][0]["leader"]

        # A stream and an idle Kafka connection end when their token expires.
        token = cluster.issuer.token("alice", exp=time.time() + 3)
        connection = cluster.connect("SASL_SSL")
        contract.KAFKA["SaslHandshake"].ask(connection, 1, mechanism="OAUTHBEARER")
        contract.KAFKA["SaslAuthenticate"].ask(
            connection, 1, authBytes=f"n,,\1auth=Bearer {token}\1\1")
        stream = cluster.open("Broker/FetchStream", {"topic": "t"}, "Bearer " + token, node=leader)
        assert b'"error"' in stream.read() or stream.status == 401
        assert is_closed(connection)

        # A share group's description hides its dead-letter topic.
        settings = {"group": "q", "settings": {"deadLetterTopic": "hidden"}}
        assert cluster.call("Queues/Configure", settings, None, "SSL", 1, "admin")[0] == 200
        for method, body in ("Queues/Describe", {"group": "q"}), ("Queues/List", {}):
            status, text = cluster.call(method, body, basic("alice"))
            assert status == 200 and '"q"' in text and '"hidden"' not in text, text

        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(
                cluster.call, "Queues/Acquire",
                {"group": "q", "worker": "w", "topics": ["t"], "maxWaitMs": 2**31 - 1}, basic("alice"))
            eventually("the worker waits", lambda: '"w"' in cluster.call(
                "Queues/Describe", {"group": "q"}, basic("alice"))[1])
            cluster.run("acl delete --user alice --allow read --topic t")
            assert waiting.result()[0] == 403

        # A user who changes their own password gets the response.
        cluster.run("acl add --user alice --allow alter --cluster")
        cluster.run("user alter alice --password", "alice", "new\n")
        assert cluster.call("Broker/Metadata", {}, basic("alice", "new"))[0] == 200


def rules_decide_and_denials_explain(binary):
    with SecuredCluster(binary) as cluster:
        for topic in ("t", "shop-orders", "shop-cards"):
            cluster.run(f"topic create {topic} --partitions 3")
        cluster.add_user("alice", "--allow describe --cluster", "--allow describe --topic t")
        cluster.add_user("bob")
        assert "acl add" not in cluster.run("produce t", "bob", "x\n", code=1)
        assert "millrace acl add --user bob --allow describe --topic t" in cluster.log()
        denial = cluster.run("produce t", "alice", "x\n", code=1)
        cluster.run(re.search(r"acl add --user alice --allow write --topic t", denial)[0])
        cluster.run("produce t", "alice", "x\n")

        cluster.run("acl add --role shop --allow read,write --topic shop- --group shop- --prefix")
        cluster.run("user alter bob --add-role shop")
        cluster.run("acl add --user * --deny write --topic shop-cards")
        assert "an ACL denies it" in cluster.run("acl explain --user bob --operation write --topic shop-cards", code=1)
        assert send(cluster.kafka("bob"), "shop-orders") == []
        assert send(cluster.kafka("bob"), "shop-cards") == ["TOPIC_AUTHORIZATION_FAILED"]
        client = admin.AdminClient(cluster.kafka("bob"))
        assert sorted(client.list_topics(timeout=30).topics) == ["shop-cards", "shop-orders"]
        assert cluster.run("consume --pattern shop-.* --group shop-a --from-beginning --exit-at-end", "bob") == "x\n"
        assert "may not" in cluster.run("consume --pattern .* --group shop-b --exit-at-end", "bob", code=1)
        assert "may not" in cluster.run("consume shop-orders --group other --exit-at-end", "bob", code=1)
        for protocol in ("classic", "consumer"):
            consumer = confluent_kafka.Consumer(cluster.kafka("bob") | {
                "group.id": f"shop-{protocol}", "group.protocol": protocol, "auto.offset.reset": "earliest"})
            consumer.subscribe(["shop-orders"])
            assert consumer.poll(60).value() == b"x"
            consumer.commit(asynchronous=False)
            consumer.close()
        cluster.run("acl delete --user * --deny write --topic shop-cards")
        cluster.run("produce shop-cards", "bob", "x\n")

        # Kafka's admin clients manage the same users and ACLs.
        cluster.add_user("admin")
        client = admin.AdminClient(cluster.kafka("admin"))
        scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 8192)
        client.alter_user_scram_credentials(
            [admin.UserScramCredentialUpsertion("carol", scram, b"carol-password")])["carol"].result()
        assert "carol" in client.describe_user_scram_credentials().result()
        fields = (
            admin.ResourceType.TOPIC, "t", admin.ResourcePatternType.LITERAL, "User:carol", "127.0.0.1",
            admin.AclOperation.WRITE, admin.AclPermissionType.ALLOW)
        rule, wanted = admin.AclBinding(*fields), admin.AclBindingFilter(*fields)
        client.create_acls([rule])[rule].result()
        assert client.describe_acls(wanted).result() == [rule]
        cluster.run("produce t", "carol", "x\n")
        assert client.delete_acls([wanted])[wanted].result() == [rule]
        cluster.run("produce t", "carol", "x\n", code=1)


def quotas_slow_and_say_whose_they_are(binary):
    with SecuredCluster(binary) as cluster:
        cluster.run("topic create t --partitions 1")
        cluster.add_user("alice", "--allow read,write --topic t")
        cluster.run("quota set --user alice --produce 500kB --fetch 500kB")
        lines = "".join(f"{number:999}\n" for number in range(3000))
        errors = cluster.begin("produce t --request-bytes 1", "alice").communicate(lines, 90)[1]
        assert "producer_byte_rate of user alice" in errors, errors
        output, errors = cluster.begin("consume t --from-beginning --exit-at-end", "alice").communicate("", 90)
        assert output == lines and "consumer_byte_rate of user alice" in errors, errors
        waits = []
        settings = cluster.kafka("alice") | {"throttle_cb": lambda event: waits.append(event.throttle_time)}
        assert send(settings, values=[b"x" * 1000] * 2000) == [] and max(waits) > 0

        cluster.run("quota set --user alice --client-id small --produce 1")
        large = {"topic": "t", "records": [{"value": {"text": "x" * 1000}}]}
        answers = [
            cluster.call("Broker/Produce", large, basic("alice"), headers={"client-id": "small"}) for _ in range(2)]
        assert [status for status, _ in answers] == [200, 429], answers
        assert "producer_byte_rate of user alice and client small" in cluster.run("cluster top")
        cluster.run("quota delete --user alice --client-id small")
        assert cluster.call("Broker/Produce", large, basic("alice"), headers={"client-id": "small"})[0] == 200


def limits_count_against_the_client_of_a_forwarded_request(binary):
    with SecuredCluster(binary, **{"max.broker.partitions": 20, "group.state.max.bytes": 30_000}) as cluster:
        cluster.run("topic create t --partitions 1")
        for user in ("alice", "mallory"):
            cluster.add_user(user, "--allow read,create,alter --topic * --group *")

        def refusal(futures):
            errors = {future.exception() and future.exception().args[0].name() for future in futures.values()}
            assert len(errors) == 1, errors
            return errors.pop()

        client = admin.AdminClient(cluster.kafka("mallory"))
        huge = [admin.NewTopic(f"huge-{number}", 10_000, 1) for number in range(150)]
        assert refusal(client.create_topics(huge, validate_only=True)) == "POLICY_VIOLATION"
        assert refusal(client.create_topics([admin.NewTopic("m", 10, 3)])) is None
        assert refusal(client.create_partitions([admin.NewPartitions("m", 11)])) == "POLICY_VIOLATION"
        assert "User:mallory" in cluster.run("topic create more --partitions 1", "mallory", code=1)
        cluster.run("topic create a --partitions 1", "alice")

        def commit(user, group):
            """Commits through broker 1, which forwards most commits; returns the error message."""
            status, text = cluster.call(
                "Groups/CommitOffsets", {"group": group, "offsets": [{"topic": "t", "offset": 0}]}, basic(user))
            assert status == 200, text
            return json.loads(text)["results"][0].get("message", "")

        messages = [commit("mallory", f"m{number}") for number in range(40)]
        assert messages[0] == "" and all("User:mallory" in message for message in messages[-3:]), messages
        assert [commit("alice", f"a{number}") for number in range(3)] == [""] * 3
        assert commit("mallory", "m0") == ""
        health = cluster.begin("cluster health").communicate()[0]
        assert "group.state.max.bytes" in health and "max.broker.partitions" in health, health
        assert "rejected a request that would exceed a limit" in cluster.log()
        cluster.run("config alter --cluster --set group.state.max.bytes=1000000")
        eventually("the new limit holds", lambda: commit("mallory", "m39") == "")


def new_certificates_and_restarts_cost_no_record(binary):
    # Nodes authenticate each other with certificates here.
    with SecuredCluster(binary, **{"cluster.secret.file": "", "cluster.node.principals": "User:node"}) as cluster:
        cluster.run("topic create t --partitions 6")
        cluster.add_user("alice", "--allow read,write --topic t --group g")
        ours = cluster.begin("produce t", "alice")
        member = cluster.begin("consume t --group g --from-beginning", "alice", stdout=open("read", "w"))
        theirs = confluent_kafka.Producer(cluster.kafka("alice") | {"enable.idempotence": True})
        written, errors, end = [], [], threading.Event()

        def write():
            while not end.wait(0.005):
                written.extend([f"ours {len(written)}", f"theirs {len(written)}"])
                print(written[-2], file=ours.stdin, flush=True)
                theirs.produce("t", written[-1], on_delivery=lambda error, _: error and errors.append(error))

        def shown():
            return {cluster.connect("SSL", node).getpeercert(True) for node in cluster.nodes}

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        for turn in range(3):
            old = shown()
            certify("next", "/CN=node", days=3 if turn == 1 else 365)
            os.replace("next.pem", "node.pem")
            if turn == 0:
                eventually("the mismatched certificate and key are detected", lambda: "failed to reload" in cluster.log(1))
                assert shown() == old
            os.replace("next.key", "node.key")
            new = {ssl.PEM_cert_to_DER_cert(Path("node.pem").read_text())}
            eventually("all nodes show the new certificate", lambda: shown() == new)
            if turn == 1:
                text = cluster.run("cluster health", code=1)
                assert len(re.findall(r"the certificate in \S*node.pem expires in [23] days", text)) == 4, text
                metrics = cluster.open("/metrics", listener="SSL", certificate="admin").read().decode()
                expiry = re.search(r'millrace_certificate_expiry_timestamp_seconds\S*node.pem"} (\S+)', metrics)
                assert 2 < (float(expiry[1]) - time.time()) / 86400 <= 3, expiry
        eventually("health has no finding", lambda: "All is well" in cluster.begin("cluster health").communicate()[0])
        for node in list(cluster.nodes):
            eventually("the node may stop", lambda: node == CONTROLLER or cluster.call(
                "/safe-to-stop", listener="SSL", node=node, certificate="admin")[0] == 200)
            cluster.restart(node)
        end.set()
        writer.join()
        complaints = ours.communicate("", 90)[1]
        assert ours.returncode == 0 and theirs.flush(60) == 0 and not errors, (complaints, errors)
        assert sorted(cluster.run("consume t --from-beginning --exit-at-end").splitlines()) == sorted(written)
        eventually("the member has read everything", lambda: member.poll() is not None or set(
            Path("read").read_text().splitlines()) == set(written))
        assert member.poll() is None, member.stderr.read()


def identities_are_exact_and_failures_are_audited(binary):
    with SecuredCluster(binary, **{"super.users": "User:admin;User:Kate"}) as cluster:
        for user, status in ("Kate", 200), ("\u212aate", 403):
            assert cluster.call("/metrics", None, "Bearer " + cluster.issuer.token(user))[0] == status
        cluster.add_user("alice", "--allow describe --cluster")
        cluster.add_user("bob", "--allow all --topic t")

        def challenge(node):
            connection = cluster.connect("SASL_SSL", node)
            contract.KAFKA["SaslHandshake"].ask(connection, 1, mechanism="SCRAM-SHA-256")
            answer = contract.KAFKA["SaslAuthenticate"].ask(connection, 1, authBytes="n,,n=ghost,r=1")[1]
            return re.search(rb",s=[^,]+,i=4096", answer)[0]

        assert len({challenge(node) for node in BROKERS}) == 1

        # The first login of the same user, and of another one, from the address of a client that guesses.
        statuses, end = [], threading.Event()

        def guess():
            while not end.is_set():
                statuses.append(cluster.call("/metrics", None, basic("alice", f"guess-{len(statuses)}"))[0])

        guesser = threading.Thread(target=guess, daemon=True)
        guesser.start()
        eventually("the guesses are rate limited", lambda: len(statuses) > 22)
        assert [cluster.call("/metrics", None, basic(user))[0] for user in ("alice", "alice", "bob")] == [200, 200, 403]
        assert admin.AdminClient(cluster.kafka("alice")).list_topics(timeout=30).brokers
        end.set()
        guesser.join()
        assert set(statuses) == {401}, statuses

        client = admin.AdminClient(cluster.kafka("bob"))
        client.create_topics([admin.NewTopic("t", 1)])["t"].result()
        assert client.create_topics([admin.NewTopic("u", 1)])["u"].exception()
        cluster.run("topic delete t", "bob")
        certify("forged", "/CN=admin", None)
        try:
            cluster.call("/metrics", listener="SSL", certificate="forged")
        except OSError:
            pass
        for fields in (
                dict(event="authorization", outcome="denied", principal="User:\u212aate", resource="cluster"),
                dict(event="authentication", method="tls"),
                dict(operation="Access/AlterAccess", outcome="success", principal="User:admin", resource="user:bob"),
                dict(operation="kafka/CreateTopics", outcome="success", principal="User:bob", resource="topic:t"),
                dict(operation="kafka/CreateTopics", outcome="denied", principal="User:bob", resource="topic:u"),
                dict(operation="Admin/DeleteTopic", outcome="success", principal="User:bob", resource="topic:t")):
            eventually(f"the audit log has {fields}", lambda: cluster.audit(**fields))
        eventually("each guess is audited", lambda: len(cluster.audit(user="alice")) == len(statuses))
        assert not re.search("guess-|-password|a-secret-of", json.dumps(cluster.audit()))
        assert "TLS handshake failed" in cluster.log(1) and "chmod 600" not in cluster.log()

        subprocess.run([binary, "storage", "create-secret", "new"], check=True, stdout=subprocess.DEVNULL)
        assert os.stat("new").st_mode & 0o777 == 0o600 and len(Path("new").read_text()) == 65
        assert subprocess.run([binary, "storage", "create-secret", "new"], capture_output=True).returncode == 1
        os.chmod("secret", 0o644)
        cluster.restart(3)
        assert "chmod 600" in cluster.log(3) and challenge(3) == challenge(1)


def kafka_configuration_files_keep_their_protections(binary):
    def run(arguments):
        return subprocess.run([binary, *arguments.split()], capture_output=True, text=True)

    def list_topics(listener, properties):
        Path("client.properties").write_text("acks=all\n" + properties)
        result = run(f"topic list --bootstrap-server {cluster.address(listener)} --command-config client.properties")
        return result.stdout + result.stderr

    cluster = SecuredCluster(binary, [1], **{
        "listener.name.ssl.ssl.client.auth": "required", "num.io.threads": 8, "delete.topic.enable": "false",
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT",
        "listener.name.plaintext.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
        "listener.name.sasl_ssl.sasl.enabled.mechanisms": "OAUTHBEARER"})
    Path("server.properties").write_text(
        Path("1.properties").read_text().replace("PLAINTEXT://127.0.0.1", "PLAINTEXT://").replace(
            "authorization=enforce", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        + f"inter.broker.listener.name=SSL\nadvertised.listeners={cluster.address('PLAINTEXT')}\n")
    imported = run("config import server.properties")
    assert imported.returncode == 0 and re.search(r"num.io.threads +not needed", imported.stderr), imported.stderr
    Path("1.properties").write_text(imported.stdout)
    os.mkdir("of-kafka")
    Path("of-kafka/meta.properties").write_text("#\n#Mon Jan 05 10:00:00 UTC 2026\nversion=1\nnode.id=1\n")
    assert "written by Kafka" in run("broker --config 1.properties --set log.dirs=of-kafka").stderr

    with cluster:
        cluster.run("topic create orders")
        cluster.add_user("alice", "--allow write --topic orders --host 127.0.0.1")
        assert "delete.topic.enable" in cluster.run("topic delete orders", code=1)
        for version, code in (2, 42), (3, 73):
            numbers, _ = contract.KAFKA["DeleteTopics"].ask(cluster.connect("SSL", certificate="admin"), version)
            assert ("error", code) in numbers, numbers
        assert is_closed(cluster.connect("SSL"))
        assert "sasl.enabled.mechanisms" in cluster.call("Broker/Metadata", {}, basic("alice"))[1]

        plain = {"bootstrap.servers": cluster.address("PLAINTEXT"), "security.protocol": "SASL_PLAINTEXT"}
        assert send(cluster.kafka("alice", "PLAIN") | plain, "orders") == []
        assert cluster.call("Broker/Produce", RECORD, basic("alice"), "PLAINTEXT")[0] == 403
        eventually("the denial is audited", lambda: cluster.audit(principal="User:alice"))
        assert "::ffff" not in json.dumps(cluster.audit())
        addresses = Path("/proc/net/if_inet6")
        if addresses.exists() and "0" * 31 + "1 " in addresses.read_text():
            socket.create_connection(("::1", cluster.ports[1]["PLAINTEXT"]), 30).close()

        login = 'security.protocol=SASL_PLAINTEXT\nsasl.jaas.config=M required username="alice" password="alice-password";\n'
        assert "orders" in list_topics("PLAINTEXT", login + "sasl.mechanism=PLAIN")
        scram = login + "sasl.mechanism=SCRAM-SHA-512"
        assert "orders" in (output := list_topics("PLAINTEXT", scram)), output
        assert "invalid user name or password" in list_topics("PLAINTEXT", scram.replace("-password", "-wrong"))
        check_that_a_proof_cannot_be_replayed(cluster.ports[1]["PLAINTEXT"], "alice", "alice-password")
        assert "does not offer SCRAM-SHA-256" in list_topics("PLAINTEXT", login)
        assert "did you mean" in list_topics("SSL", "securty.protocol=SSL")
        for properties in keystores.client_properties("admin"):
            assert "orders" in (output := list_topics("SSL", properties)), output
            assert "password" in list_topics("SSL", properties.replace("changeit", "wrong"))

        # The controller's setting also binds a broker that allows deletions.
        Path("1.properties").write_text(imported.stdout.replace("delete.topic.enable=false", ""))
        cluster.nodes[1].kill()
        cluster.nodes[1].wait()
        cluster.start(1)
        assert "delete.topic.enable" in cluster.run("topic delete orders", code=1)


def denials_can_be_logged_only(binary):
    with SecuredCluster(binary, authorization="log") as cluster:
        cluster.run("topic create t")
        cluster.add_user("alice")
        cluster.run("produce t", "alice", "x\n")
        assert re.search("would be denied.*acl add --user alice --allow write --topic t", cluster.log())
        assert "not enforced" in cluster.run("acl explain --user alice --operation write --topic t", code=1)
        assert cluster.call("/millrace.internal.v1.Raft/Vote", {}, basic("alice"), node=CONTROLLER)[0] in (401, 403)


if __name__ == "__main__":
    program = os.path.abspath(sys.argv[1])
    os.chdir(sys.argv[2])
    globals()[sys.argv[3]](program)
