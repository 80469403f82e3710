package import NIOCore

/// Operations on buffers of complete record batches.
package enum RecordBatches {
    /// Returns the headers of all batches in `buffer`, verifying their checksums.
    package static func headers(of buffer: ByteBuffer) throws(RecordError) -> [RecordBatchHeader] {
        try buffer.withUnsafeReadableBytes { bytes throws(RecordError) in
            var headers: [RecordBatchHeader] = []
            var start = 0
            while start < bytes.count {
                let header = try RecordBatchHeader(ofWholeBatch: bytes, at: start)
                try header.checkCRC(UnsafeRawBufferPointer(rebasing: bytes[start...]))
                headers.append(header)
                start += header.totalSize
            }
            return headers
        }
    }

    /// Returns the number of records in batches from a log, without transaction markers.
    ///
    /// Every fetch calls this, so it reads three fields of each header and validates nothing.
    package static func recordCount(of buffer: ByteBuffer) -> Int {
        typealias Header = RecordBatchHeader
        return buffer.withUnsafeReadableBytes { bytes in
            var (start, count) = (0, 0)
            while start + Header.size <= bytes.count {
                let length: UInt32 = bytes.integer(at: start + Header.Position.batchLength)
                let attributes: UInt16 = bytes.integer(at: start + Header.Position.attributes)
                let records: UInt32 = bytes.integer(at: start + Header.Position.recordCount)
                if attributes & Header.Attribute.control == 0 { count += Int(records) }
                start += Header.lengthOverhead + Int(length)
            }
            return count
        }
    }

    /// Validates produced batches with the default rules, and returns their headers.
    package static func validateForAppend(
        _ buffer: ByteBuffer, maxBatchBytes: Int
    ) throws(RecordError) -> [RecordBatchHeader] {
        try BatchValidator(maxBatchBytes: maxBatchBytes).apply(to: buffer).headers
    }

    /// Compresses an uncompressed batch; returns it unchanged if that would not make it smaller.
    package static func compressing(_ batch: ByteBuffer, with codec: Compression) -> ByteBuffer {
        guard let header = try? RecordBatchHeader(batch, at: batch.readerIndex) else {
            return batch
        }
        return compressing(batch, header, with: codec)?.batch ?? batch
    }

    /// Returns the compressed batch and its header; `nil` if it would not be smaller.
    static func compressing(
        _ batch: ByteBuffer, _ header: RecordBatchHeader, with codec: Compression
    ) -> (batch: ByteBuffer, header: RecordBatchHeader)? {
        let recordBytes = batch.readableBytes - RecordBatchHeader.size
        guard codec != .none, header.compression == .some(.none), recordBytes > 0,
            recordBytes <= Compression.maxDecompressedBytes
        else { return nil }
        return batch.withUnsafeReadableBytes { bytes in
            let records = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
            let compressed = sealing(records, header, with: codec)
            return compressed.batch.readableBytes < bytes.count ? compressed : nil
        }
    }

    /// Builds a batch from uncompressed `records` and `header`, compressed with `codec`.
    static func sealing(
        _ records: UnsafeRawBufferPointer, _ header: RecordBatchHeader, with codec: Compression
    ) -> (batch: ByteBuffer, header: RecordBatchHeader) {
        var header = header
        header.attributes &= ~RecordBatchHeader.Attribute.compression
        header.attributes |= UInt16(codec.rawValue)
        var batch = ByteBuffer()
        batch.reserveCapacity(RecordBatchHeader.size + records.count)
        batch.writeRepeatingByte(0, count: RecordBatchHeader.size)
        codec.compress(records, into: &batch)
        header.seal(&batch)
        return (batch, header)
    }

    /// Sets a batch's producer id, epoch and base sequence, by which brokers deduplicate it.
    ///
    /// A malformed batch is left unchanged.
    package static func setProducerState(
        _ batch: inout ByteBuffer, producerID: Int64, producerEpoch: Int16, baseSequence: Int32,
        isTransactional: Bool = false
    ) {
        guard var header = try? RecordBatchHeader(batch, at: batch.readerIndex) else { return }
        header.producerID = producerID
        header.producerEpoch = producerEpoch
        header.baseSequence = baseSequence
        if isTransactional { header.attributes |= RecordBatchHeader.Attribute.transactional }
        header.reseal(&batch)
    }
}
