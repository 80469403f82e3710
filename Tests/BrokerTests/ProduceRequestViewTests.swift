import DataProtos
import Essentials
import NIOCore
import RPC
import Records
import SwiftProtobuf
import Testing

@testable import RPCServer
@testable import Replicas

@Suite("Produce requests in the readable form")
struct ProduceRequestViewTests {
    private func read(_ json: String) throws -> ProduceRequestView {
        try ProduceRequestView(json: ByteBuffer(string: json))
    }

    /// Returns the stored value of a record with this JSON payload.
    private func value(_ json: String) throws -> String? {
        try read(#"{"topic": "t", "records": [{"value": \#(json)}]}"#).records.first?.value
            .map { String(buffer: $0) }
    }

    private func errorMessage(_ json: String) -> String {
        do {
            _ = try read(json)
            return "none"
        } catch {
            return "\(error)"
        }
    }

    @Test(arguments: [
        #"{"id":12}"#, #"{"z":1,"a":2,"z":3}"#, "12345678901234567890", "1.0", "1e2", "null",
        #""\u00e9""#,
    ])
    func jsonIsStoredAsItWasSent(text: String) throws {
        #expect(try value(#"{"json": \#(text)}"#) == text)
    }

    @Test func everyFieldIsRead() throws {
        let request = try read(
            """
            {"topic": "t", "partition": 3, "acks": "ACKS_LEADER", "timeout_ms": 250, "records": [
              {"key": {"text": "k\\n"}, "value": {"bytes": "_-8"}, "timestamp": "1700000000000",
               "headers": [{"name": "h", "value": {"text": "x"}}, {"name": "none"}]},
              {"key": null, "value": null}]}
            """)
        #expect(request.topic == "t" && request.partition == 3)
        #expect(request.acks == .leader && request.timeoutMilliseconds == 250)
        let record = try #require(request.records.first)
        #expect(record.key == ByteBuffer(string: "k\n"))
        #expect(record.value == ByteBuffer(bytes: [0xff, 0xef]))
        #expect(record.timestamp == 1_700_000_000_000)
        #expect(record.headers.map(\.name) == ["h", "none"])
        #expect(record.headers.map(\.value) == [ByteBuffer(string: "x"), nil])
        #expect(request.records.count == 2)
        #expect(request.records[1].key == nil && request.records[1].value == nil)
        #expect(
            try read(#"{"recordBatches": "AAEC"}"#).recordBatches == ByteBuffer(bytes: [0, 1, 2]))
        #expect(try ProduceRequestView(json: ByteBuffer()).records.isEmpty)
    }

    @Test func errorsNameTheFieldAndTheExpectedFormat() {
        let plain = errorMessage(#"{"topic": "t", "records": [{"value": "hello"}]}"#)
        #expect(plain.contains("records[0].value") && plain.contains(#"{"text": "hello"}"#))
        let number = errorMessage(#"{"records": [{}, {"key": 12}]}"#)
        #expect(number.contains("records[1].key") && number.contains(#"{"json": 12}"#))
        #expect(errorMessage(#"{"records": [{"valeu": {}}]}"#).contains(#""valeu" in records[0]"#))
        #expect(errorMessage(#"{"records": [{"value": {}}]}"#).contains("records[0].value"))
        #expect(
            errorMessage(#"{"partition": "x"}"#).contains(#"`partition` has to be a whole number"#))
        #expect(errorMessage(#"{"partition": 1.5}"#).contains("not 1.5"))
        #expect(errorMessage(#"{"acks": "all"}"#).contains("ACKS_ALL"))
        #expect(errorMessage(#"{"records": {}}"#).contains("`records` has to be an array"))
        #expect(errorMessage(#"{"records": [{"value": {"bytes": "?"}}]}"#).contains("base64"))
        #expect(
            errorMessage(#"{"records": [{"value": {"text": "a", "json": 1}}]}"#).contains(
                "more than one"))
        #expect(errorMessage("[]").contains("the request"))
    }

    @Test func recordsAndHeadersAreBounded() throws {
        let limit = ProduceRequestView.maxRecords
        func records(_ count: Int) -> String {
            "{\"records\": [" + Array(repeating: "{}", count: count).joined(separator: ",") + "]}"
        }
        #expect(try read(records(limit)).records.count == limit)
        #expect(errorMessage(records(limit + 1)).contains("RECORD_LIST_TOO_LARGE"))
        let empty = ByteBuffer(repeating: 0, count: 0)
        var request = ByteBuffer()
        for _ in 0...limit { request.writeProtobufHead(5, length: empty.readableBytes) }
        #expect(throws: Failure.self) { try ProduceRequestView(protobuf: request) }
    }

    @Test func protobufValuesBecomeEquivalentJSON() throws {
        var value = Google_Protobuf_Value()
        value.listValue.values = [
            12, 0.5, "a\"b\n", true, nil, .init(numberValue: -1e300), .init(stringValue: "é"),
        ]
        var record = WireRecord()
        record.value.json = value
        var request = WireProduceRequest()
        request.records = [record]
        let view = try ProduceRequestView(protobuf: PayloadEncoding.protobuf.encode(request))
        #expect(
            view.records.first?.value.map { String(buffer: $0) }
                == #"[12,0.5,"a\"b\n",true,null,-1e+300,"é"]"#)
    }

    @Test(arguments: 0..<64 as Range<UInt64>)
    func mutatedRequestsNeverCrash(_ seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        var json = ByteBuffer(
            string: #"{"topic":"t","records":[{"value":{"json":[1,{"a":"\ud83d\ude82"}]}}]}"#)
        var record = WireRecord()
        record.value.json.structValue.fields["n"] = 1
        var request = WireProduceRequest()
        request.topic = "t"
        request.records = [record]
        var protobuf = try PayloadEncoding.protobuf.encode(request)
        for _ in 0..<4 {
            json.setInteger(
                UInt8.random(in: 0...255, using: &generator),
                at: Int.random(in: 0..<json.readableBytes, using: &generator))
            protobuf.setInteger(
                UInt8.random(in: 0...255, using: &generator),
                at: Int.random(in: 0..<protobuf.readableBytes, using: &generator))
        }
        _ = try? ProduceRequestView(json: json)
        _ = try? ProduceRequestView(protobuf: protobuf)
    }
}
