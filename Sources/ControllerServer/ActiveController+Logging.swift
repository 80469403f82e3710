import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata

/// Logs committed changes for operators.
extension ActiveController {
    func logRecords(_ records: [MetadataRecord], before: MetadataImage) {
        for record in records {
            switch record {
            case .registerBroker(let broker):
                logger.info(
                    "broker registered",
                    metadata: [
                        "broker": "\(broker.id)", "epoch": "\(broker.epoch)",
                        "address": "\(broker.host):\(broker.port)",
                    ])
            case .unregisterBroker(let id, _):
                logger.info("broker unregistered", metadata: ["broker": "\(id)"])
            case .brokerChange(let change):
                if let fenced = change.fenced {
                    logger.info(
                        fenced ? "broker fenced" : "broker unfenced",
                        metadata: ["broker": "\(change.id)"])
                } else if change.inControlledShutdown == true {
                    logger.info(
                        "broker is in controlled shutdown", metadata: ["broker": "\(change.id)"])
                }
            case .topic(let id, let name, _, _):
                let partitions = committed.topics[id]?.partitions.count ?? 0
                logger.info(
                    "topic created", metadata: ["topic": "\(name)", "partitions": "\(partitions)"])
            case .removeTopic(let id):
                let name = before.topics[id]?.name ?? "\(id)"
                logger.info("topic deleted", metadata: ["topic": "\(name)"])
            case .featureLevel, .partition, .partitionChange, .config, .access, .noOp, .producerIDs,
                .deletedTopics:
                break
            }
        }
    }

    /// Logs every unclean election, the first ten other elections, and a count of the rest.
    func logElections(_ elections: [Election]) {
        // C10: each unclean election is reported with the offset from which committed records are lost.
        for election in elections where election.kind == .unclean {
            logger.warning(
                "unclean election: committed records beyond the new leader's log end offset are lost",
                metadata: election.metadata.merging(election.lossMetadata) { old, _ in old })
        }
        let others = elections.filter { $0.kind != .unclean }
        let overdue = others.filter { $0.choice?.isOverdue == true }
        if let first = overdue.first {
            logger.warning(
                """
                leaders were elected after a crash before all eligible replicas reported their log end offsets \
                (see eligible.leader.wait.ms); no data is lost unless the leaders' disks were restored to an \
                earlier state
                """,
                metadata: [
                    "count": "\(overdue.count)", "first": "\(first.topic)-\(first.partition)",
                    "unreported": "\(first.choice?.unreported ?? [])",
                ])
        }
        for election in others.prefix(10) {
            logger.info("leader elected", metadata: election.metadata)
        }
        if others.count > 10 {
            logger.info("more leaders elected", metadata: ["count": "\(others.count - 10)"])
        }
    }
}

extension Election {
    fileprivate var metadata: Logger.Metadata {
        [
            "partition": "\(topic)-\(partition)",
            "leader": "\(leader.map(String.init) ?? "none")", "epoch": "\(leaderEpoch)",
            "from": "\(kind)", "reason": "\(reason)",
        ]
    }

    fileprivate var lossMetadata: Logger.Metadata {
        let unreported = choice?.unreported.map(String.init).joined(separator: ",") ?? ""
        return [
            "lostFrom": "\(choice?.logEnd.map { "\($0.offset)" } ?? "unknown")",
            "unreported": "\(unreported.isEmpty ? "none" : unreported)",
        ]
    }
}
