import Controller
import Essentials
import HashTreeCollections
import Identity
import Metadata
import NodeCore

extension AdminService {
    func describeFeatures(_ call: ServiceCall<[FeatureDescription]>) {
        read(call) { [controller, quorum] image throws(Failure) in
            // Supported levels are not in the log; nodes report them only to the active controller.
            guard let state = controller.leadership?.state else { throw controller.notController() }
            return state.describeFeatures(reported: quorum.reportedLevels).map { feature in
                var feature = feature
                feature.finalizedLevel = image.features[feature.name]
                return feature
            }
        }
    }

    func updateFeatures(
        _ updates: [FeatureUpdate], validateOnly: Bool, _ call: ServiceCall<[FeatureDescription]>
    ) {
        let reported = quorum.reportedLevels
        submitCommand(call, validateOnly: validateOnly) { state, _ throws(Failure) in
            try state.updateFeatures(updates, reported: reported, saltKey: .random(count: 32))
        }
    }
}
