import CommandSupport
import FoundationEssentials
import Millrace

/// Reads partition offsets from CSV lines (`topic,partition,offset`) or from the JSON of `group describe`.
enum OffsetsFile {
    private struct Description: Decodable {
        struct Partition: Decodable {
            var topic: String
            var partition: Int32
            var offset: Int64?
        }

        var partitions: [Partition]
    }

    static func read(_ path: String) throws(CommandFailure) -> [TopicPartition: Int64] {
        let text = try readText(of: path)
        guard text.first(where: { !$0.isWhitespace }) == "{" else { return try lines(text, path) }
        let content = Data(text.utf8)
        guard let description = try? JSONDecoder().decode(Description.self, from: content) else {
            throw CommandFailure(
                "\(path) is not the output of `millrace group describe --output json`")
        }
        var offsets: [TopicPartition: Int64] = [:]
        for partition in description.partitions {
            let name = TopicPartition(topic: partition.topic, partition: partition.partition)
            offsets[name] = partition.offset
        }
        return offsets
    }

    private static func lines(
        _ text: String, _ path: String
    ) throws(CommandFailure) -> [TopicPartition: Int64] {
        var offsets: [TopicPartition: Int64] = [:]
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (index, line) in lines.enumerated() {
            let cells = line.split(separator: ",", omittingEmptySubsequences: false).map { cell in
                cell.filter { !$0.isWhitespace && $0 != "\"" }
            }
            if cells.allSatisfy(\.isEmpty) { continue }
            guard cells.count == 3, let partition = Int32(cells[1]), let offset = Int64(cells[2])
            else {
                throw CommandFailure(
                    "\(path), line \(index + 1): expected topic,partition,offset, not '\(line)'")
            }
            offsets[TopicPartition(topic: cells[0], partition: partition)] = offset
        }
        return offsets
    }
}
