import Foundation
import Testing

extension ClusterTests {
    /// `millrace bench` over the Kafka protocol.
    @Suite struct BenchCommandTests {
        @Test func bothProtocolsReadEveryRecordThatTheKafkaProducerSent() async throws {
            try await Cluster.with { cluster in
                try await cluster.millrace("topic", "create", "t", "--partitions", "3")
                try await cluster.millrace(
                    "bench", "produce", "--protocol", "kafka", "--topic", "t", "--records", "2000",
                    "--warmup-records", "100", "--size", "100", "--batch-bytes", "2000")
                for name in ["kafka", "grpc"] {
                    let report = try await cluster.millrace(
                        "bench", "consume", "--protocol", name, "--topic", "t", "--fetch-bytes",
                        "5000", "--output", "json")
                    #expect(report.contains("\"records\": 2100,"), "\(report)")
                    #expect(report.contains("\"bytes\": 210000,"), "\(report)")
                }

                let latency = try await cluster.millrace(
                    "bench", "latency", "--protocol", "kafka", "--rate", "50", "--seconds", "1",
                    "--warmup", "0", "--partitions", "2", "--output", "json")
                #expect(latency.contains("\"records\": 50,"), "\(latency)")
                #expect(latency.contains("\"failed\": 0,"), "\(latency)")
            }
        }
    }
}
