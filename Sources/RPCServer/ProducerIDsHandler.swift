import BrokerServices
import DataProtos
import RPC

/// Handles `millrace.v1.Broker/InitProducerId`.
enum ProducerIDsHandler {
    static func register(_ transactions: TransactionService, in router: inout Router) {
        router.unary(MethodPath.initProducerID) {
            (_: WireInitProducerIdRequest, context) -> WireInitProducerIdResponse in
            var response = WireInitProducerIdResponse()
            response.producerID = try await transactions.newProducerID(for: context.caller)
            return response
        }
    }
}
