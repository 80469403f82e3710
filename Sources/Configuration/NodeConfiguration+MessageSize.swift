package import Essentials

extension NodeConfiguration {
    /// Rejects a `max.message.bytes` under which this node could not receive or forward the largest batch.
    ///
    /// - Throws: `INVALID_CONFIG`; nothing for other configs, or for a malformed value.
    package func checkMessageSize(ofConfig name: String, value: String) throws(Failure) {
        guard name == Settings.all.maxMessageBytes.name, let bytes = Int(value.trimmingWhitespace)
        else { return }
        // The sizes of the memory pools that a batch passes through follow `MemoryLimits`.
        let requests = self.queuedMaxRequestBytes
        let limits: [(setting: Setting<Int>, bytes: Int)] = [
            (Settings.all.requestMaxBytes, self.requestMaxBytes),
            (
                Settings.all.queuedMaxRequestBytes,
                min(requests / 4 * 3, max(requests / 4, 64 << 20))
            ),
            (Settings.all.queuedMaxResponseBytes, max(self.queuedMaxResponseBytes, 64 << 20)),
        ]
        for limit in limits {
            // A request also has headers, a client id and a transactional id.
            let largest = limit.bytes - min(64 << 10, limit.bytes / 16)
            guard bytes > largest else { continue }
            throw Failure(
                .invalidConfig,
                "\(name) \(bytes) is more than \(limit.setting.name) of node \(self.nodeID) allows; "
                    + "use at most \(largest), or raise that setting on all brokers and controllers"
            )
        }
    }
}
