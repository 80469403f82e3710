import Essentials

/// One of a log directory's checkpoint files, which map each log's folder name to an offset.
enum CheckpointFile: Int, CaseIterable, Comparable {
    case recoveryPoint
    case highWatermark
    case logStart
    case compacted

    var name: String {
        switch self {
        case .recoveryPoint: "recovery-point-offset-checkpoint"
        case .highWatermark: "replication-offset-checkpoint"
        case .logStart: "log-start-offset-checkpoint"
        case .compacted: "cleaner-offset-checkpoint"
        }
    }

    static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }

    /// Reads the offsets.
    ///
    /// S1: checkpoints may vanish. A missing or corrupt file counts as empty, which only makes recovery check more.
    func read(in directory: String, _ fileSystem: any FileSystem) throws(FileError) -> [String:
        Offset]
    {
        let bytes = try fileSystem.readFile("\(directory)/\(name)")
        guard let lines = bytes.flatMap({ CheckpointText.lines(of: $0, version: 0) }) else {
            return [:]
        }
        var offsets: [String: Offset] = [:]
        for line in lines {
            guard line.count == 2, let offset = Int64(line[1]), offset >= 0 else { return [:] }
            offsets[String(line[0])] = Offset(offset)
        }
        return offsets
    }

    func write(
        _ offsets: [String: Offset], in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) {
        let lines = offsets.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }
        try fileSystem.replaceFile(
            name, in: directory, with: CheckpointText.encode(lines, version: 0))
    }
}

/// The checkpointed offsets of one log; `nil` where a file has no entry.
struct CheckpointedOffsets: Equatable {
    var recoveryPoint: Offset?
    var highWatermark: Offset?
    var logStart: Offset?
    var compacted: Offset?

    subscript(_ file: CheckpointFile) -> Offset? {
        get {
            switch file {
            case .recoveryPoint: recoveryPoint
            case .highWatermark: highWatermark
            case .logStart: logStart
            case .compacted: compacted
            }
        }
        set {
            switch file {
            case .recoveryPoint: recoveryPoint = newValue
            case .highWatermark: highWatermark = newValue
            case .logStart: logStart = newValue
            case .compacted: compacted = newValue
            }
        }
    }

    var checkpoint: LogCheckpoint {
        LogCheckpoint(
            recoveryPoint: recoveryPoint ?? 0, highWatermark: highWatermark ?? 0,
            logStartOffset: logStart, compactedTo: compacted)
    }
}
