import Foundation
import Millrace
import NIOCore
import Testing

extension ClusterTests {
    /// Transactions through the library, the command line and curl.
    @Suite struct TransactionTests {
        private struct TestFailure: Error {}

        private func code(of body: () async throws -> Void) async -> MillraceError.Code? {
            do { try await body() } catch { return (error as? MillraceError)?.code }
            return nil
        }

        @Test(
            "T7: only a hanging transaction is aborted in one partition, and its producer is fenced"
        )
        func hangingTransaction() async throws {
            try await Cluster.with(settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "1")
                var producer: [String: Any] = [:]
                try await eventually("the producer is initialized") {
                    let response = try await cluster.curl(
                        "Transactions/Initialize",
                        #"{"transactionalId": "lost", "timeoutMs": 600000}"#)
                    producer = response.body
                    return response.status == 200
                }
                producer["topic"] = "t"
                producer["records"] = [["value": ["text": "hanging"]]]
                let write = String(
                    decoding: try JSONSerialization.data(withJSONObject: producer), as: UTF8.self)
                let abort = #"{"topic": "t", "transactionStart": 0}"#
                func expect(_ method: String, _ json: String, error: String? = nil) async throws {
                    try await eventually("\(method) responds with \(error ?? "no error")") {
                        let response = try await cluster.curl(method, json)
                        return error == nil ? response.status == 200 : response.error == error
                    }
                }
                let (files, data) = (FileManager.default, try cluster.node(1).dataDir)
                try await cluster.stop()
                try files.copyItem(atPath: data, toPath: data + ".old")
                try await cluster.start()
                try await expect("Broker/Produce", write)
                try await expect("Transactions/AbortInPartition", abort, error: "INVALID_TXN_STATE")

                // Everything but the topic returns to the time before the transaction.
                try await cluster.stop()
                try? files.removeItem(atPath: data + ".old/t-0")
                try files.moveItem(atPath: data + "/t-0", toPath: data + ".old/t-0")
                // The old marker says that the topic has no producer state.
                try files.removeItem(atPath: data + ".old/.clean-shutdown")
                try files.removeItem(atPath: data)
                try files.moveItem(atPath: data + ".old", toPath: data)
                try await cluster.start()
                try await expect("Transactions/AbortInPartition", abort)
                try await expect("Broker/Produce", write, error: "INVALID_PRODUCER_EPOCH")
                try await expect(
                    "Broker/Produce", #"{"topic": "t", "records": [{"value": {"text": "after"}}]}"#)
                #expect(try await cluster.committedValues(of: "t") == ["after"])
            }
        }

        @Test func transactionsCommitAbortFenceAndOutliveTheirProducer() async throws {
            try await Cluster.with(brokers: 2, settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "accounts", "--partitions", "1")
                try await cluster.withClient { client in
                    func record(_ value: String) -> ProducerRecord {
                        ProducerRecord(topic: "accounts", value: value)
                    }
                    // example: a transaction
                    let producer = try TransactionalProducer(
                        client: client, transactionalID: "transfers-1")
                    try await producer.transaction { transaction in
                        try await transaction.submit(
                            ProducerRecord(topic: "accounts", key: "alice", value: "-5"))
                        try await transaction.submit(
                            ProducerRecord(topic: "accounts", key: "bob", value: "+5"))
                    }
                    // end
                    await #expect(throws: TestFailure.self) {
                        try await producer.transaction { transaction in
                            try await transaction.send(record("aborted"))
                            throw TestFailure()
                        }
                    }

                    let halted = try #require(
                        try await producer.prepare { try await $0.submit(record("halted")) })
                    let listed = try await cluster.millrace(
                        "transaction", "list", "--topic", "accounts")
                    #expect(listed.contains("transfers-1"))
                    try await eventually("the topic lists the open transaction") {
                        try await cluster.millrace("topic", "describe", "accounts").contains(
                            "'transfers-1'")
                    }
                    try await cluster.millrace("transaction", "abort", "transfers-1")
                    #expect(
                        await code { try await producer.commit(halted) } == .invalidProducerEpoch)

                    // Another process commits the prepared transaction; repeating that must not affect the next one.
                    let prepared = try #require(
                        try await producer.prepare { try await $0.submit(record("resumed")) })
                    let successor = try TransactionalProducer(
                        client: client, transactionalID: "transfers-1")
                    try await successor.commit(prepared)
                    try await producer.commit(prepared)
                    let zombie = try #require(
                        try await producer.prepare { try await $0.submit(record("zombie")) })
                    try await successor.commit(prepared)
                    try await successor.transaction { _ = try await $0.submit(record("heir")) }
                    #expect(await code { try await producer.commit(zombie) } == .producerFenced)
                    #expect(
                        await code { try await producer.transaction { _ in } } == .producerFenced)
                }
                try await eventually("all transactions have ended") {
                    try await cluster.millrace("transaction", "describe", "transfers-1").contains(
                        "CompleteCommit")
                }
                #expect(
                    try await cluster.committedValues(of: "accounts") == [
                        "-5", "+5", "resumed", "heir",
                    ])
            }
        }

        @Test func curlAppendsConditionallyAndInTransactions() async throws {
            try await Cluster.with(brokers: 2, settings: Cluster.smallInternalTopics) { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "1")
                // Use each broker in turn, so that some requests are forwarded.
                var requestCount = 0
                func produce(_ value: String, _ options: String) async throws -> CurlResponse {
                    requestCount += 1
                    let json =
                        #"{"topic": "t", "partition": 0, \#(options), "records": [{"value": {"text": "\#(value)"}}]}"#
                    return try await cluster.curl(
                        "Broker/Produce", json, broker: 1 + requestCount % 2)
                }
                try await eventually("the first is written") {
                    try await produce("first", #""expectedEndOffset": 0"#).status == 200
                }
                for _ in 0..<2 {
                    let late = try await produce("late", #""expectedEndOffset": 0"#)
                    #expect(
                        late.error == "OFFSET_OUT_OF_RANGE"
                            && late.message.contains("ends at offset 1"))
                }
                let once = #""producerId": 999999, "expectedLastSequence": -1"#
                #expect(try await produce("once", once).status == 200)
                #expect(try await produce("twice", once).error == "OUT_OF_ORDER_SEQUENCE_NUMBER")

                var begun: CurlResponse?
                try await eventually("there is a coordinator") {
                    begun = try await cluster.curl(
                        "Transactions/Initialize", #"{"transactionalId": "c"}"#)
                    return begun?.status == 200
                }
                let (id, epoch) = (
                    try #require(begun?.body["producerId"]),
                    try #require(begun?.body["producerEpoch"])
                )
                let producer =
                    #""transactionalId": "c", "producerId": \#(id), "producerEpoch": \#(epoch)"#
                let commit =
                    #"{"producer": {\#(producer)}, "outcome": "TRANSACTION_OUTCOME_COMMIT"}"#
                #expect(
                    try await cluster.curl("Transactions/End", commit).error == "INVALID_TXN_STATE")
                for value in ["one", "two"] {
                    #expect(try await produce(value, producer).status == 200)
                }
                #expect(try await cluster.curl("Transactions/End", commit, broker: 2).status == 200)
                try await eventually("it has ended") {
                    try await cluster.millrace("transaction", "list").contains("CompleteCommit")
                }
                #expect(try await produce("too late", producer).error == "INVALID_PRODUCER_EPOCH")
                #expect(
                    try await cluster.committedValues(of: "t") == ["first", "once", "one", "two"])
            }
        }

        /// Set `TRANSACTION_KILLS=60` for a longer run.
        @Test(
            "E6, E7, E10: each input is processed once despite broker crashes and replaced members",
            .timeLimit(.minutes(30)))
        func transformation() async throws {
            let kills =
                ProcessInfo.processInfo.environment["TRANSACTION_KILLS"].flatMap { Int($0) } ?? 3
            try await Cluster.with(brokers: 3, settings: Cluster.smallInternalTopics) { cluster in
                for topic in ["orders", "invoices"] {
                    try await cluster.millrace("topic", "create", topic, "--partitions", "3")
                }
                try await cluster.withClient(brokers: 3) { client in
                    func start(_ number: Int) -> Task<Void, Never> {
                        Task {
                            while !Task.isCancelled {
                                try? await transform(client, number)
                                try? await Task.sleep(for: .milliseconds(50))
                            }
                        }
                    }
                    var members = [start(0), start(1)]
                    let orders = try Producer(client: client)
                    let feeder = Task {
                        var count = 0
                        while !Task.isCancelled {
                            let order = ProducerRecord(
                                topic: "orders", key: "\(count)", value: "\(count)")
                            if (try? await orders.submit(order)) != nil { count += 1 }
                            try? await Task.sleep(for: .milliseconds(2))
                        }
                        await orders.close()
                        return count
                    }
                    defer { for task in members { task.cancel() } }
                    defer { feeder.cancel() }
                    for kill in 0..<kills {
                        let before = try await cluster.committedValues(of: "invoices").count
                        try await eventually(within: .seconds(90), "more is transformed") {
                            try await cluster.committedValues(of: "invoices").count > before
                        }
                        try await cluster.crash(broker: 1 + kill % 3)
                        members[kill % 2].cancel()
                        members[kill % 2] = start(kill % 2)
                    }
                    feeder.cancel()
                    let count = await feeder.value
                    var invoices: [String] = []
                    try await eventually(within: .seconds(120), "all \(count) are transformed") {
                        invoices = try await cluster.committedValues(of: "invoices")
                        return Set(invoices).count >= count
                    }
                    #expect(invoices.sorted() == (0..<count).map { "invoice for \($0)" }.sorted())
                }
            }
        }

        private func transform(_ client: MillraceClient, _ number: Int) async throws {
            let producer = try TransactionalProducer(
                client: client, transactionalID: "billing-\(number)", timeout: .seconds(15))
            // example: consume, transform, produce
            var settings = ConsumerConfiguration()
            settings.isolation = .readCommitted
            settings.autoCommitInterval = nil
            settings.autoOffsetReset = .earliest
            let consumer = try Consumer(
                client: client, group: "billing", topics: ["orders"], configuration: settings)
            for try await orders in consumer {
                try await producer.transaction { transaction in
                    for order in try orders.all() {
                        try await transaction.submit(
                            ProducerRecord(topic: "invoices", value: "invoice for \(order.text)"))
                    }
                    try await transaction.commit([orders.commitOffset], of: consumer)
                }
            }
            // end
        }
    }
}
