/// The resource that a config applies to.
public enum ConfigResource: Sendable, Hashable {
    case topic(String)
    case broker(Int32)
    /// The cluster-wide defaults for all brokers and topics that do not override them.
    case cluster
}

/// An incremental change to one config (KIP-339).
public struct ConfigAlteration: Sendable, Hashable {
    public enum Operation: Sendable, Hashable {
        case set(String)
        /// Reverts to the default.
        case delete
        /// Adds an item to a list config, unless it is present.
        case append(String)
        /// Removes an item from a list config.
        case subtract(String)
    }

    public var name: String
    public var operation: Operation

    public init(_ name: String, _ operation: Operation) {
        self.name = name
        self.operation = operation
    }
}

/// The effective value of a config.
public struct ConfigEntry: Sendable, Hashable {
    /// Where a value comes from.
    public enum Source: String, Sendable, Hashable {
        case topic
        case broker
        case cluster
        /// The broker's configuration file, or the built-in default.
        case `default`
    }

    public var name: String
    public var value: String
    public var source: Source
    /// The value that would apply without this resource's override.
    public var defaultValue: String
    public var documentation: String
}

/// A feature whose level the nodes of a cluster agree on, such as `millrace.metadata.version`.
public struct FeatureDescription: Sendable, Hashable {
    public var name: String
    /// `nil` if no level has been finalized.
    public var finalizedLevel: Int32?
    /// The levels that every node supports; `nil` if there are none, or if a node's range is unknown.
    public var supportedLevels: ClosedRange<Int32>?
}
