import Essentials

/// The errors returned to members, each with the action to take.
extension Failure {
    static func unknownMember(_ member: String, of group: String) -> Failure {
        Failure(
            .unknownMemberID,
            "'\(member)' is not a member of group '\(group)'; join again")
    }

    static func memberLeft(_ member: String, _ group: String) -> Failure {
        Failure(.unknownMemberID, "member '\(member)' has left group '\(group)'")
    }

    static func fencedEpoch(_ epoch: Int32, of member: String, now current: Int32) -> Failure {
        Failure(
            .fencedMemberEpoch,
            "member '\(member)' is in epoch \(current), not \(epoch); "
                + "drop its partitions and join again with epoch 0")
    }

    /// For a member that should retry and keep its partitions.
    static func staleEpoch(_ epoch: Int32, of member: String, now current: Int32) -> Failure {
        Failure(
            .staleMemberEpoch,
            "member '\(member)' is in epoch \(current), not \(epoch); retry with the current epoch")
    }

    static func fencedInstance(_ instance: String, of group: String) -> Failure {
        Failure(
            .fencedInstanceID,
            "another process has joined group '\(group)' with the instance id '\(instance)'; "
                + "stop one of them, or give each a unique instance id")
    }

    static func replaced(_ old: String, by new: String, in group: String) -> Failure {
        Failure(
            old == new ? .fencedMemberEpoch : .fencedInstanceID,
            "member '\(old)' has rejoined group '\(group)' on another connection, as '\(new)'; "
                + "if that was another process, give each a unique id")
    }

    static func unreleasedInstance(_ instance: String, of group: String) -> Failure {
        Failure(
            .unreleasedInstanceID,
            "the instance id '\(instance)' is still in use in group '\(group)'; retry when that "
                + "member's session has expired, or choose another instance id")
    }

    static func illegalGeneration(
        _ generation: Int32, of group: String, now current: Int32
    ) -> Failure {
        Failure(
            .illegalGeneration,
            "group '\(group)' is in generation \(current), not \(generation); join again")
    }

    static func rebalancing(_ group: String) -> Failure {
        Failure(
            .rebalanceInProgress,
            "group '\(group)' is rebalancing; commit and join again")
    }

    static func commitByNonMember(_ group: String, count: Int) -> Failure {
        Failure(
            .unknownMemberID,
            "only members can commit while group '\(group)' is active; stop its \(count) members to "
                + "set its offsets")
    }

    static func groupIsFull(_ group: String, limit: Int) -> Failure {
        Failure(
            .groupMaxSizeReached,
            "group '\(group)' has reached its maximum of \(limit) members (group.max.size)")
    }

    static func groupNotFound(_ group: String) -> Failure {
        Failure(
            .groupIDNotFound,
            "there is no group '\(group)'; `millrace group list` shows the existing groups")
    }

    static func groupHasMembers(_ group: String, count: Int) -> Failure {
        Failure(
            .nonEmptyGroup,
            "group '\(group)' has \(count) members; stop them first")
    }
}
