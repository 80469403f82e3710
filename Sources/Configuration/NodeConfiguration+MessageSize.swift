package import Essentials

extension NodeConfiguration {
    /// The size of the largest batch that this node can receive and forward, and the setting that limits it.
    package var batchLimit: (bytes: Int, setting: String) {
        // The sizes of the memory pools that a batch passes through follow `MemoryLimits`.
        let requests = self.queuedMaxRequestBytes
        let pools: [(bytes: Int, setting: String)] = [
            (
                min(requests / 4 * 3, max(requests / 4, 64 << 20)),
                Settings.all.queuedMaxRequestBytes.name
            ),
            (max(self.queuedMaxResponseBytes, 64 << 20), Settings.all.queuedMaxResponseBytes.name),
        ]
        var limit: (bytes: Int, setting: String) = (
            self.requestMaxBytes, Settings.all.requestMaxBytes.name
        )
        for pool in pools where pool.bytes < limit.bytes { limit = pool }
        // A request also has headers, a client id and a transactional id.
        limit.bytes -= min(64 << 10, limit.bytes / 16)
        return limit
    }

    /// Rejects a `max.message.bytes` above `batchLimit`.
    ///
    /// - Throws: `INVALID_CONFIG`; nothing for other configs, or for a malformed value.
    package func checkMessageSize(ofConfig name: String, value: String) throws(Failure) {
        guard name == Settings.all.maxMessageBytes.name, let bytes = Int(value.trimmingWhitespace)
        else { return }
        let limit = batchLimit
        guard bytes > limit.bytes else { return }
        throw Failure(
            .invalidConfig,
            "\(name) \(bytes) is more than \(limit.setting) of node \(self.nodeID) allows; "
                + "use at most \(limit.bytes), or raise that setting on all brokers and controllers"
        )
    }
}
