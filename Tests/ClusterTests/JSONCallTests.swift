import Foundation
import Testing

extension ClusterTests {
    @Suite struct JSONCallTests {
        /// Sends a request, and retries it as the API contract requires while the broker does not know a new topic.
        private func call(
            _ method: String, _ json: String, broker: Int, on cluster: Cluster
        ) async throws -> CurlResponse {
            let early = ["LEADER_NOT_AVAILABLE", "UNKNOWN_TOPIC_OR_PARTITION"]
            var response = try await cluster.curl(method, json, broker: broker)
            try await eventually("broker \(broker) knows the topic") {
                guard let error = response.error, early.contains(error) else { return true }
                response = try await cluster.curl(method, json, broker: broker)
                return false
            }
            return response
        }

        @Test func produceAndFetchWorkThroughEveryBroker() async throws {
            try await Cluster.with(controllers: 1, brokers: 3) { cluster in
                let created = try await cluster.curl(
                    "Admin/CreateTopic", #"{"name": "t", "partitions": 1, "replicationFactor": 3}"#)
                #expect(created.status == 200, "\(created)")
                for broker in 1...3 {
                    let response = try await call(
                        "Broker/Produce",
                        """
                        {"topic": "t", "partition": 0, "acks": "ACKS_ALL", "records": [{
                          "key": {"text": "k"}, "value": {"text": "from \(broker)"},
                          "headers": [{"name": "h", "value": {"text": "x"}}]}]}
                        """, broker: broker, on: cluster)
                    #expect(response.status == 200, "\(response)")
                    let result = try #require((response.body["results"] as? [[String: Any]])?.first)
                    #expect(result["baseOffset"] as? String == "\(broker - 1)", "\(response)")
                }
                for broker in 1...3 {
                    let response = try await call(
                        "Broker/Fetch",
                        #"{"topic": "t", "partition": 0, "offset": "0", "maxWaitMs": 500}"#,
                        broker: broker, on: cluster)
                    #expect(response.body["highWatermark"] as? String == "3", "\(response)")
                    let records = try #require(response.body["records"] as? [[String: Any]])
                    let values = records.map { ($0["value"] as? [String: Any])?["text"] as? String }
                    #expect(values == ["from 1", "from 2", "from 3"])
                    let first = try #require(records.first)
                    #expect((first["key"] as? [String: Any])?["text"] as? String == "k")
                    let headers = first["headers"] as? [[String: Any]]
                    #expect(headers?.first?["name"] as? String == "h")
                }
            }
        }

        @Test func jsonValuesRoundTripUnchanged() async throws {
            try await Cluster.with(controllers: 1, brokers: 1) { cluster in
                _ = try await cluster.curl("Admin/CreateTopic", #"{"name": "t", "partitions": 1}"#)
                let text = #"{"z":12,"id":12345678901234567890,"a":[1.0,1e2],"z":"\u00e9"}"#
                let spaced = text.replacing(",", with: " ,\n ")
                let written = try await call(
                    "Broker/Produce",
                    #"{"topic": "t", "records": [{"value": {"json": \#(spaced)}}]}"#,
                    broker: 1, on: cluster)
                #expect(written.status == 200, "\(written)")
                let read = try await call(
                    "Broker/Fetch", #"{"topic": "t", "offset": "0", "maxWaitMs": 500}"#, broker: 1,
                    on: cluster)
                let record = try #require((read.body["records"] as? [[String: Any]])?.first)
                #expect((record["value"] as? [String: Any])?["text"] as? String == text)

                let refused = try await call(
                    "Broker/Produce", #"{"topic": "t", "records": [{"value": "hello"}]}"#,
                    broker: 1,
                    on: cluster)
                #expect(refused.status == 400)
                #expect(
                    (refused.body["message"] as? String)?.contains(#"{"text": "hello"}"#) == true)
            }
        }
    }
}
