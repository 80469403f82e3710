package import Configuration
package import Essentials
import Metadata

/// The configuration of the active controller.
package struct ControllerOptions: Sendable {
    package var clusterID: String
    /// Node ids of the controllers, which no broker may take.
    package var controllers: Set<NodeID>
    /// The level that the metadata records of a new cluster start at.
    package var initialMetadataLevel = MetadataFeatures.supported.lowerBound
    /// The active controller's own configuration, used for all nodes wherever the metadata has no value.
    package var node: NodeConfiguration
    /// A longer gap between session checks means that the controller itself was paused; the excess does not count
    /// against the brokers.
    package var maxCheckGap: Duration = .milliseconds(500)
    /// The size limit of a record batch; an atomic change must fit in one.
    package var maxBatchBytes = 960 << 10

    package init(
        clusterID: String, controllers: Set<NodeID> = [], node: NodeConfiguration = .defaults
    ) {
        self.clusterID = clusterID
        self.controllers = controllers
        self.node = node
    }
}
