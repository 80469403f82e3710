package import Essentials
import Glibc
import Synchronization

/// A run of failing calls.
package struct DiskFault: Sendable {
    /// The `errno`; only calls that take space fail with ENOSPC.
    package var code: Int32
    /// The number of calls that succeed first.
    package var after: Int
    /// How many fail in a row.
    package var count: Int
    /// Selects the affected calls, including reads, by operation and path.
    package var appliesTo: @Sendable (_ operation: String, _ path: String) -> Bool

    package init(
        code: Int32, after: Int = 0, count: Int = 1,
        appliesTo: @escaping @Sendable (_ operation: String, _ path: String) -> Bool = { _, _ in
            true
        }
    ) {
        self.code = code
        self.after = after
        self.count = count
        self.appliesTo = appliesTo
    }

    /// The device has gone bad: any call fails.
    package static func broken(after calls: Int, count: Int = 1) -> DiskFault {
        DiskFault(code: EIO, after: calls, count: count)
    }

    /// No space is left.
    package static func full(after calls: Int, count: Int = .max) -> DiskFault {
        DiskFault(code: ENOSPC, after: calls, count: count)
    }
}

extension DiskFault? {
    /// A fault of some kind, or none.
    package static func random(oneIn chance: Int, using generator: inout SeededGenerator)
        -> DiskFault?
    {
        guard Int.random(in: 0..<chance, using: &generator) == 0 else { return nil }
        let after = Int.random(in: 0..<12, using: &generator)
        return Bool.random(using: &generator)
            ? .broken(after: after, count: Int.random(in: 1...2, using: &generator))
            : .full(after: after)
    }
}

extension SimulatedDisk {
    /// Sets or clears the fault.
    ///
    /// A failed write is partly applied. A failed sync permanently loses some of its data, which stays in the page
    /// cache.
    package func fail(_ fault: DiskFault?) {
        state.withLock { state in
            state.fault = fault
            state.faultCount = 0
        }
    }

    /// How many calls have failed since `fail`.
    package var faultCount: Int { state.withLock { $0.faultCount } }

    /// Flips one bit of some file, on disk and in memory, and returns which; `nil` if there is no file.
    package func flipBit(
        in appliesTo: (String) -> Bool = { _ in true }
    ) -> (path: String, position: Int)? {
        state.withLock { state in
            let files = state.all(durable: true).filter {
                !$0.inode.isDirectory && !$0.inode.durable.isEmpty && appliesTo($0.path)
            }
            guard let (path, inode) = files.randomElement(using: &state.generator) else {
                return nil
            }
            let position = Int.random(in: 0..<inode.durable.count, using: &state.generator)
            let bit: UInt8 = 1 << UInt8.random(in: 0..<8, using: &state.generator)
            inode.durable[position] ^= bit
            if position < inode.current.count { inode.current[position] ^= bit }
            return (path, position)
        }
    }

    /// Flips one bit of a given file, on disk and in memory.
    package func flip(_ bit: Int, at position: Int, of path: String) {
        state.withLock { state in
            guard let inode = state.find(path), position < inode.durable.count else { return }
            inode.durable[position] ^= 1 << UInt8(bit)
            if position < inode.current.count { inode.current[position] ^= 1 << UInt8(bit) }
        }
    }

    /// Misdirects the next write within its file, which shows after the next restart.
    package func misplaceNextWrite() {
        state.withLock { $0.isMisplacing = true }
    }
}

extension SimulatedDisk.State {
    mutating func fails(_ operation: String, _ path: String, takesSpace: Bool) -> Int32? {
        guard var fault, fault.code != ENOSPC || takesSpace, fault.appliesTo(operation, path)
        else { return nil }
        defer { self.fault = fault }
        guard fault.after <= 0 else {
            fault.after -= 1
            return nil
        }
        guard fault.count > 0 else { return nil }
        fault.count -= 1
        faultCount += 1
        return fault.code
    }

    /// Returns the actual position of a write aimed at `position`.
    mutating func landing(of position: Int) -> Int {
        guard isMisplacing else { return position }
        isMisplacing = false
        let sectors = Int.random(in: 1...4, using: &generator)
        return position + sectors * SimulatedDisk.sectorSize
    }
}
