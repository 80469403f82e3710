/// The keys of Kafka 3.x and 4.x that Millrace does not have, and whose translation does not depend on their values.
enum KafkaKeys {
    private struct Rule {
        let translation: KafkaTranslation
        /// Keys, each of which may start or end with the wildcard `*`.
        let patterns: [Substring]

        init(_ translation: KafkaTranslation, _ patterns: String) {
            self.translation = translation
            self.patterns = patterns.split(whereSeparator: \.isWhitespace)
        }

        func matches(_ key: String) -> Bool {
            patterns.contains { pattern in
                if pattern.first == "*" { return key.hasSuffix(pattern.dropFirst()) }
                return pattern.last == "*" ? key.hasPrefix(pattern.dropLast()) : key == pattern
            }
        }
    }

    static func translation(of key: String) -> KafkaTranslation? {
        rules.first { $0.matches(key) }?.translation
    }

    /// Returns whether a setting restricts clients, and can't be meant for a client in the same environment.
    static func restrictsClients(_ entry: ConfigurationEntry) -> Bool {
        let key = entry.baseKey
        switch key {
        case "delete.topic.enable": return entry.value.lowercased() != "true"
        case "ssl.client.auth": return entry.value.lowercased() == "required"
        case "authorizer.class.name", "sasl.enabled.mechanisms": return !entry.value.isEmpty
        default: return key.hasSuffix(".policy.class.name")
        }
    }

    /// Returns whether the name of an unknown key suggests that it protects something.
    static func suggestsSecurity(_ key: String) -> Bool {
        ["ssl", "tls", "sasl", "auth", "acl", "security", "policy"].contains { key.contains($0) }
    }

    private static let rules: [Rule] = [
        Rule(
            .notNeeded("the controllers store the metadata, without ZooKeeper"),
            """
            zookeeper.* broker.id.generation.enable reserved.broker.max.id
            control.plane.listener.name password.encoder.* enable.kraft
            """),
        Rule(
            .notNeeded("Millrace sizes its threads, buffers and queues itself"),
            """
            num.io.threads background.threads num.replica.fetchers
            num.replica.alter.log.dirs.threads queued.max.requests socket.send.buffer.bytes
            socket.receive.buffer.bytes socket.listen.backlog.size replica.socket.*
            replica.fetch.max.bytes replica.fetch.min.bytes log.cleaner.io.buffer.*
            *.purgatory.purge.interval.requests *.load.buffer.size
            max.incremental.fetch.session.cache.slots max.request.partition.size.limit
            group.coordinator.threads *.append.linger.ms *.cached.buffer.max.bytes log.preallocate
            sasl.server.max.receive.size
            """),
        Rule(
            .notNeeded("Millrace has its own internal timers"),
            """
            *.checkpoint.interval.ms *.cleanup.interval.ms producer.id.expiration.check.interval.ms
            replica.fetch.backoff.ms controlled.shutdown.max.retries
            controlled.shutdown.retry.backoff.ms controller.socket.timeout.ms
            controller.quorum.election.backoff.max.ms controller.quorum.request.timeout.ms
            controller.quorum.retry.backoff.ms controller.performance.*
            initial.broker.registration.timeout.ms server.max.startup.time.ms request.timeout.ms
            socket.connection.setup.* log.initial.task.delay.ms log.dir.failure.timeout.ms
            log.roll.jitter.* offsets.commit.* unclean.leader.election.interval.ms
            metadata.max.idle.interval.ms *quota.window.num *quota.window.size.seconds
            early.start.listeners sasl.oauthbearer.jwks.endpoint.refresh.ms
            sasl.oauthbearer.jwks.endpoint.retry.*
            """),
        Rule(
            .notNeeded("the metadata log is trimmed after snapshots"),
            """
            metadata.log.segment.* metadata.max.retention.*
            """),
        Rule(
            .notNeeded("the offsets.topic settings apply to all internal topics"),
            """
            transaction.state.log.num.partitions transaction.state.log.segment.bytes
            offsets.topic.compression.codec share.coordinator.state.* share.coordinator.threads
            share.coordinator.write.timeout.ms share.coordinator.snapshot.* share.coordinator.cold.*
            """),
        Rule(
            .notNeeded("there is one record format, and nodes negotiate their protocol"),
            """
            inter.broker.protocol.version log.message.format.version
            log.message.downconversion.enable unstable.*
            """),
        Rule(
            .notNeeded("this feature is always enabled"),
            """
            eligible.leader.replicas.enable transaction.partition.verification.enable
            group.coordinator.new.enable group.coordinator.rebalance.protocols group.share.enable
            """),
        Rule(
            .notNeeded("this configures Java or the scripts of a container image"),
            """
            opts *.opts jmx.* log4j.* tools.log4j.* gc.log.* home version debug ssl.provider
            ssl.protocol ssl.keymanager.algorithm ssl.trustmanager.algorithm
            ssl.secure.random.implementation security.providers
            config.providers*
            """),
        Rule(
            .notNeeded("Millrace reads unencrypted PEM files"),
            """
            ssl.keystore.type ssl.keystore.password ssl.keystore.credentials ssl.truststore.type
            ssl.truststore.password ssl.truststore.credentials ssl.key.password ssl.key.credentials
            ssl.allow.*
            """),
        Rule(
            .notNeeded(
                "nodes authenticate each other with cluster.secret.file or "
                    + "cluster.node.principals"),
            """
            sasl.mechanism.inter.broker.protocol sasl.mechanism.controller.protocol sasl.login.*
            sasl.client.callback.handler.class sasl.oauthbearer.token.endpoint.url
            sasl.oauthbearer.client.* sasl.oauthbearer.assertion.*
            sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.scope*
            sasl.oauthbearer.header.urlencode inter.broker.user inter.broker.password
            controller.user controller.password
            """),
        Rule(
            .notNeeded(
                "a connection is closed as soon as its password or token is no longer valid"),
            """
            connections.max.reauth.ms
            """),
        Rule(
            .notNeeded("repeated authentication failures are always delayed"),
            """
            connection.failed.authentication.delay.ms
            """),
        Rule(
            .notNeeded("pass the cluster ID to `millrace storage format`"),
            """
            cluster.id kraft.cluster.id
            """),
        Rule(
            .dropped("scrape /metrics with Prometheus instead"),
            """
            metric.reporters metrics.num.samples metrics.sample.window.ms metrics.recording.level
            kafka.metrics.* auto.include.jmx.reporter telemetry.max.bytes cruise.control.*
            prometheus.metrics.*
            """),
        Rule(
            .dropped("this belongs to Confluent Platform"),
            """
            confluent.support.* confluent.license* confluent.metrics.* confluent.telemetry.*
            confluent.balancer.* confluent.reporters.* confluent.cluster.link.*
            confluent.schema.registry.url
            """),
        Rule(
            .dropped("set this per group with `millrace group configure`"),
            """
            group.share.*
            """),
        Rule(
            .dropped(
                "Millrace has no such control; see the group settings that `millrace config` "
                    + "lists"),
            """
            group.consumer.assignors group.consumer.migration.policy group.consumer.min.*
            group.consumer.max.heartbeat.interval.ms group.consumer.max.session.timeout.ms
            group.consumer.regex.* group.streams.*
            """),
        Rule(
            .dropped("codecs use their default levels"),
            """
            compression.gzip.level compression.lz4.level compression.zstd.level
            """),
        Rule(
            .dropped("Millrace does not have this feature"),
            """
            remote.* rsm.config.* rlmm.config.* log.local.retention.*
            transaction.two.phase.commit.enable controller.quorum.auto.join.enable log.remote.*
            """),
        Rule(
            .dropped("clients must use a password, an OAuth token or a certificate"),
            """
            sasl.kerberos.* delegation.token.*
            """),
        Rule(
            .dropped("create the users with `millrace user create`"),
            """
            client.users client.passwords
            """),
        Rule(
            .dropped("create the topics with `millrace topic create`"),
            """
            create.topics
            """),
        Rule(
            .notNeeded("listeners has the ports, as in Kafka since 3.0"),
            """
            port
            """),
        Rule(
            .refused("set listeners and advertised.listeners in its place"),
            """
            host.name advertised.port advertised.host.name
            """),
        Rule(
            .refused(
                "Millrace can't run Java policies; replace the policy with ACLs for create and "
                    + "alter-configs"),
            """
            create.topic.policy.class.name alter.config.policy.class.name
            """),
        Rule(
            .refused("replace these quotas with `millrace quota set`"),
            """
            client.quota.callback.* quota.producer.default quota.consumer.default
            """),
        Rule(
            .refused(
                "the cipher suites are fixed to ECDHE with AES-GCM or ChaCha20; check that your"
                    + " policy allows them before you give up this setting"),
            """
            ssl.cipher.suites
            """),
        Rule(
            .refused(
                "replace it with PEM files in ssl.certificate.location, ssl.key.location and "
                    + "ssl.ca.location"),
            """
            ssl.engine.factory.class ssl.keystore.key ssl.keystore.certificate.chain
            ssl.truststore.certificates
            """),
    ]
}
