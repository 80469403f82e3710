import Access
import BrokerServices
import Essentials
import Identity
import KafkaWire
import Metadata
import NIOCore
import NodeCore

/// `DescribeUserScramCredentials` and `AlterUserScramCredentials` (KIP-554).
extension KafkaAdmin {
    func describeUserScramCredentials(
        _ request: Kafka.DescribeUserScramCredentials.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeUserScramCredentials.Response {
        let image: MetadataImage
        do throws(Failure) {
            image = try services.cluster.image(for: .describeCluster, of: context.caller)
        } catch {
            return .init(error: error.kafkaCode, errorMessage: error.message)
        }
        let known = image.access.credentials
        let named = (request.users ?? []).map(\.name).withoutRepetition { Principal(name: $0) }
        return .init(
            results: (named.isEmpty ? known.sorted.map(\.user) : named).map {
                .init($0, known[$0])
            })
    }

    func alterUserScramCredentials(
        _ request: Kafka.AlterUserScramCredentials.Request, _ context: KafkaContext
    ) async -> Kafka.AlterUserScramCredentials.Response {
        let deletions = Dictionary(grouping: request.deletions) { Principal(name: $0.name) }
        let additions = Dictionary(grouping: request.additions) { Principal(name: $0.name) }
        let users = Set(deletions.keys).union(additions.keys).sorted()
        let failures = await alterAccess(users, as: .alterCluster, for: context.caller) {
            user throws(Failure) in
            try changes(of: user.name, deletions[user] ?? [], additions[user] ?? [])
        }
        return .init(
            results: zip(users, failures).map {
                .init(user: $0.name, error: $1?.kafkaCode, errorMessage: $1?.message)
            })
    }

    private func changes(
        of user: String, _ deletions: [Kafka.AlterUserScramCredentials.Request.Deletion],
        _ additions: [Kafka.AlterUserScramCredentials.Request.Addition]
    ) throws(Failure) -> [AccessChange] {
        var changes: [AccessChange] = []
        for deletion in deletions {
            guard let mechanism = ScramMechanism(rawValue: deletion.mechanism),
                metadata.access.credentials[user]?[mechanism] != nil
            else { throw Failure(.resourceNotFound, "the user has no such credential") }
            changes.append(.credential(user: user, mechanism, nil))
        }
        for addition in additions {
            guard let mechanism = ScramMechanism(rawValue: addition.mechanism),
                addition.saltedPassword.readableBytes > 0
            else {
                throw Failure(
                    .unacceptableCredential,
                    "not a valid salted password for SCRAM-SHA-256 or SCRAM-SHA-512")
            }
            let credential = ScramCredential(
                mechanism, saltedPassword: Array(addition.saltedPassword.readableBytesView),
                salt: Array(addition.salt.readableBytesView), iterations: Int(addition.iterations))
            changes.append(.credential(user: user, mechanism, credential))
        }
        return changes
    }
}

extension Kafka.DescribeUserScramCredentials.Response.Result {
    fileprivate init(_ user: String, _ known: [ScramMechanism: ScramCredential]?) {
        self.init(user: user, error: known == nil ? .resourceNotFound : nil)
        credentials = ScramMechanism.allCases.compactMap { mechanism in
            known?[mechanism].map {
                Credential(
                    mechanism: mechanism.rawValue, iterations: Int32(clamping: $0.iterations))
            }
        }
    }
}
