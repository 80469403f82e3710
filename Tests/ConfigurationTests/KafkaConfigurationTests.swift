import Configuration
import Essentials
import Testing

/// Kafka's files and variables, read by a node and by `millrace config import`.
@Suite struct KafkaConfigurationTests {
    private let broker = "process.roles=broker\nbroker.id=1\ncontroller.quorum.voters=9@c:9093\n"
    private let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    private let secured = """
        listeners=SSL://:1,SASL_SSL://:2,SASL_PLAINTEXT://:3,PLAINTEXT://:4
        ssl.certificate.location=c
        ssl.key.location=k
        ssl.ca.location=ca
        cluster.secret.file=s

        """

    private func load(_ text: String?, _ environment: [String: String] = [:]) throws
        -> NodeConfiguration
    {
        try NodeConfiguration.load(
            properties: text, path: "a", environment: environment, overrides: [])
    }

    private func problems(_ text: String?, _ environment: [String: String] = [:]) -> String {
        do { _ = try load(text, environment) } catch { return "\(error)" }
        return ""
    }

    private func imported(_ text: String, as role: NodeConfiguration.Role? = nil) throws -> String {
        try KafkaImport(properties: text, path: "a", role: role).lines.joined(separator: "\n")
    }

    @Test func allProblemsAreReportedAtOnce() {
        let text =
            "process.roles=broker\nnode.id=x\nnonsense\nbrokr.rack=a\nlog.dirs=/a,/a\nssl.cipher.suites=A"
        let message = problems(text, ["MILLRACE_FLUSH_M": "1"])
        #expect(message.hasPrefix("the configuration has 7 problems:\n"), "\(message)")
    }

    @Test func aNodeAppliesKafkasKeysAndReportsThoseWithoutEffect() throws {
        let node = try load(
            broker + secured
                + "num.io.threads 8\nauthorizer.class.name=\(authorizer)\nssl.enabled.protocols=TLSv1.3"
        )
        #expect(node.nodeID == 1 && node.bootstrapServers == [Endpoint(host: "c", port: 9093)])
        #expect(node.authorization == .enforce && node.minTLSVersion == "TLSv1.3")
        #expect(node.notices.count == 1)
    }

    @Test(arguments: [
        "authorizer.class.name=com.example.Opa", "create.topic.policy.class.name=Policy",
        "principal.builder.class=com.example.Builder", "ssl.cipher.suites=A",
        "ssl.keystore.key=hunter2",
        "listener.name.plaintext.plain.sasl.jaas.config=com.example.Ldap required password=hunter2;",
        "listener.name.typo.ssl.client.auth=required", "sasl.enabled.mechanisms=GSSAPI",
        "quota.producer.default=5", "transaction.state.log.min.isr=3",
        "plugin.password=hunter2",
        "broker.rack=${env:RACK}\nconfig.providers=env",
    ])
    func aProtectionThatCannotBeAppliedStopsTheNodeBeforeAndAfterImport(line: String) throws {
        let result = try imported(broker + line)
        for message in [problems(broker + line), problems(result)] {
            #expect(message.contains(line.prefix { $0 != "=" }))
            #expect(!message.contains("remove it") && !(message + result).contains("hunter2"))
        }
    }

    @Test func variablesConfigureANodeWithoutAFile() throws {
        let environment = [
            "KAFKA_PROCESS_ROLES": "broker", "KAFKA_CFG_NODE_ID": "4",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@c:1",
            "KAFKA_LISTENERS": "MY_HOST://:1",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "MY_HOST:PLAINTEXT",
            "KAFKA_LISTENER_NAME_MY_HOST_MAX_CONNECTIONS": "20", "KAFKA_HEAP_OPTS": "-Xmx1G",
            "KAFKA_PORT": "tcp://10.0.0.1:9092", "KAFKA_BROKER_RACK": "a",
            "MILLRACE_BROKER_RACK": "b",
        ]
        let node = try load(nil, environment)
        #expect(node.nodeID == 4 && node.rack == "b")
        #expect(node.forListener("MY_HOST").maxConnections == 20)
        #expect(try load(broker, environment).nodeID == 1)
    }

    @Test func withoutProvidersAPlaceholderIsLiteral() throws {
        let text = broker + "broker.rack=a${b}"
        #expect(try load(text).rack == "a${b}")
        #expect(try load(imported(text)).rack == "a${b}")
    }

    @Test func portsAndServiceLinksDoNotStopANode() throws {
        let environment = [
            "KAFKA_PROCESS_ROLES": "broker", "KAFKA_NODE_ID": "4",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@c:1",
            "KAFKA_PORT": "9092", "KAFKA_TLS_PORT": "udp://10.0.0.1:1",
            "KAFKA_SERVICE_PORT_TLS": "1",
            "MILLRACE_BROKER_SERVICE_HOST": "10.0.0.1", "MILLRACE_BROKER_PORT": "tcp://10.0.0.1:1",
            "MILLRACE_BROKER_PORT_1_TCP_PROTO": "tcp",
        ]
        #expect(problems(nil, environment) == "")
        #expect(problems(broker, environment) == "")
    }

    @Test func importAppliesMillracesVariablesOverKafkas() throws {
        let text = broker + "MILLRACE_BROKER_RACK=b\nKAFKA_BROKER_RACK=a\nMILLRACE_PASSWORD=p"
        #expect(try load(imported(text)).rack == "b")
        #expect(problems(try imported(broker + "MILLRACE_AUTHORISATION=enforce")) != "")
    }

    @Test func aConnectionLimitOfZeroNeedsOverrides() throws {
        let text = broker + "max.connections.per.ip=0\n"
        #expect(problems(text).contains("no host could connect"))
        #expect(try load(text + "max.connections.per.ip.overrides=a:5").maxConnectionsPerHost == 0)
    }

    @Test func aFileDoesNotSilentlyDisplaceAProtectionInTheEnvironment() {
        #expect(
            problems(broker, ["KAFKA_AUTHORIZER_CLASS_NAME": authorizer]).contains("would be lost"))
        let environment = ["KAFKA_DELETE_TOPIC_ENABLE": "false"]
        #expect(
            problems(broker + "delete.topic.enable=true", environment).contains("would be lost"))
        #expect(problems(broker + "delete.topic.enable=false", environment) == "")
    }

    @Test(arguments: ["SSL://:1", "SASL_PLAINTEXT://:1"])
    func aFileDoesNotDisplaceASecureListenerWithPlaintext(listener: String) {
        #expect(problems(broker, ["KAFKA_LISTENERS": listener]).contains("would be lost"))
        #expect(problems(broker + secured, ["KAFKA_LISTENERS": listener]) == "")
    }

    @Test func importLosesNoVariableBecauseOfItsSyntax() throws {
        let name = "KAFKA_AUTHORIZER_CLASS_NAME"
        for line in ["ENV \(name)=\(authorizer)", "'\(name)': \(authorizer)"] {
            #expect(try load(imported(broker + line)).authorization == .enforce)
        }
        for line in ["ENV \(name) \(authorizer)", "- \(name): \(authorizer)"] {
            let result = try imported(broker + line)
            #expect(problems(result) != "")
        }
    }

    @Test func aCombinedNodeIsSplitIntoTwoProcesses() throws {
        let text = """
            KAFKA_NODE_ID: 1
            KAFKA_PROCESS_ROLES: 'broker,controller'
            export KAFKA_LISTENERS="PLAINTEXT://:9092,CONTROLLER://:9093"
            - KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://k:9092
            KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
            KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
            KAFKA_CONTROLLER_QUORUM_VOTERS=1@k:9093
            KAFKA_LOG_DIRS=/data/
            KAFKA_MAX_CONNECTIONS=2147483647
            PATH=/bin
            """
        let (broker, controller) = (
            try load(imported(text)), try load(imported(text, as: .controller))
        )
        #expect(broker.nodeID == 1 && broker.listeners.count == 1)
        #expect(controller.nodeID == 1001 && controller.logDirectories == ["/data-controller"])
        #expect(controller.advertisedListener == Endpoint(host: "k", port: 9093))
    }

    @Test func importKeepsTheMeaningOfSecuritySettings() throws {
        let text =
            broker + """
                listeners=SSL://:1,SASL_SSL://:2
                authorizer.class.name=\(authorizer)
                ssl.client.auth=required
                ssl.keystore.location=/k.jks
                ssl.truststore.location=/t.jks
                ssl.principal.mapping.rules=RULE:CN=(\\\\w+)/$1/
                """
        let node = try load(imported(text))
        #expect(node.authorization == .enforce && node.authenticatesNodes)
        #expect(node.forListener("SSL").clientAuth == .required)
        #expect(node.forListener("SASL_SSL").clientAuth == .disabled)
        #expect(node.tlsKey == "/k.jks.pem" && node.principalMappingRules == "RULE:CN=(\\w+)/$1/")
    }

    @Test func plainNeedsTLSUnlessTheOperatorListsIt() throws {
        #expect(
            try load(broker + secured).mechanisms(ofListener: "SASL_PLAINTEXT") == [
                .scramSHA256, .scramSHA512,
            ])
        let node = try load(broker + secured + "sasl.enabled.mechanisms=PLAIN")
        #expect(node.mechanisms(ofListener: "SASL_PLAINTEXT") == [.plain])
        #expect(node.mechanisms(ofListener: "PLAINTEXT") == [])
    }

    @Test func aCAForClientsCannotIssueTheIdentityOfANode() throws {
        let node = try load(
            broker + secured
                + "ssl.client.auth=required\ncluster.node.principals=User:n\nlistener.name.sasl_ssl.ssl.ca.location=clients"
        )
        #expect(node.trustedNodePrincipals(onListener: "SSL").count == 1)
        #expect(node.trustedNodePrincipals(onListener: "SASL_SSL").isEmpty)
    }

    @Test func jaasOptionsMayBeQuotedAndEscaped() {
        #expect(
            JAASOptions.parse(#"M required a = 'x y' b="q\"=;" c=z;"#) == [
                "a": "x y", "b": "q\"=;", "c": "z",
            ])
    }
}
