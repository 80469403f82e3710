import Coordination
import Essentials

/// Group snapshots: Kafka's GroupMetadata records, in which tools such as Burrow find a group's members.
///
/// As in Kafka, one is written when a rebalance completes and when the group becomes empty. Groups of all protocols
/// have them. The coordinator restores its state from its own records, which have one member each.
extension GroupCoordinator {
    /// A group with a larger footprint has one snapshot for many changes.
    private static let maxImmediateSnapshotBytes = 128 << 10
    /// A snapshot omits the members that exceed this size, so that it stays near the default limit of a batch.
    private static let maxMemberBytes = 900 << 10

    /// Writes or schedules the snapshots of the groups that this step has changed.
    mutating func updateSnapshots() {
        guard context.settings.storesKafkaRecords else { return }
        let changed = Set(context.output.records.filter(\.changesMembership).map(\.group))
        for group in changed.sorted() {
            let bytes = consumerGroups[group]?.footprint ?? classicGroups[group]?.footprint ?? 0
            if bytes <= Self.maxImmediateSnapshotBytes {
                writeSnapshot(of: group)
            } else if !context.deadlines.contains(.snapshot(group: group)) {
                // X4: a change of one member must not cost as much as the whole group. Wait a second per megabyte.
                context.deadlines.set(
                    .snapshot(group: group), to: context.now + .microseconds(bytes))
            }
        }
    }

    /// Schedules missing snapshots one after the other, so that no step writes them all.
    mutating func scheduleSnapshots(of groups: [String]) {
        guard context.settings.storesKafkaRecords else { return }
        for (index, group) in groups.sorted().enumerated() {
            context.deadlines.set(.snapshot(group: group), to: context.now + .milliseconds(index))
        }
    }

    /// Writes the group's snapshot or its tombstone; a rebalancing group has another change ahead, and is skipped.
    mutating func writeSnapshot(of name: String) {
        context.deadlines.cancel(.snapshot(group: name))
        guard let state = (consumerGroups[name]?.summary ?? classicGroups[name]?.summary)?.state
        else {
            return context.output.records.append(.snapshot(group: name, nil))
        }
        // A group without a generation is removed without a record, which would leave its snapshot behind.
        guard state == .stable || state == .empty, let group = describe(name), group.epoch > 0
        else { return }
        let members = consumerGroups[name]?.members ?? classicGroups[name]?.members ?? [:]
        let classic = classicGroups[name]?.protocolInfo
        // Later versions add only a timestamp and the instance id, and Burrow 1.2 cannot read them.
        let version: Int16 = group.members.contains { $0.instance != nil } ? 3 : 1
        var value = KafkaFieldWriter()
        value.write(version)
        value.write(nullable: classic?.protocolType ?? ConsumerProtocol.type)
        value.write(group.epoch)
        value.write(nullable: members.isEmpty ? nil : group.assignor)
        value.write(nullable: members.isEmpty ? nil : classic?.leader)
        if version >= 2 { value.write(context.wallClock) }
        var (listed, count) = ([UInt8](), 0)
        for member in group.members {
            var entry = KafkaFieldWriter()
            entry.write(member.id)
            if version >= 3 { entry.write(nullable: member.instance) }
            entry.write(member.client.clientID)
            entry.write(nullable: member.client.kafkaHost)
            for timeout in [
                members[member.id]?.rebalanceTimeout, members[member.id]?.sessionTimeout,
            ] {
                entry.write(Int32(clamping: timeout?.milliseconds ?? -1))
            }
            for bytes in [member.classicMetadata, member.classicAssignment] {
                entry.writeCount(bytes.count)
                entry.bytes += bytes
            }
            guard listed.count + entry.bytes.count <= Self.maxMemberBytes else { continue }
            listed += entry.bytes
            count += 1
        }
        value.writeCount(count)
        value.bytes += listed
        context.output.records.append(.snapshot(group: name, value.bytes))
    }
}

extension GroupRecord {
    /// Whether the record makes the group's snapshot stale.
    var changesMembership: Bool {
        switch self {
        case .group, .groupRemoved, .member, .memberRemoved: true
        case .offset, .offsetRemoved, .pending, .snapshot: false
        }
    }
}

extension KafkaFieldWriter {
    /// Writes a string or null, truncating a string that exceeds the format's limit.
    fileprivate mutating func write(nullable text: String?) {
        guard let start = text?.utf8.prefix(Int(Int16.max)) else { return write(Int16(-1)) }
        write(Int16(start.count))
        bytes += start
    }
}
