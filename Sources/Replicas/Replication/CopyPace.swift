import Essentials

/// How fast a broker copies logs for replicas that are being added, if nobody has set that: as fast as clients of the
/// broker don't feel.
///
/// It is told each second, or few seconds, how long clients waited for the acknowledgement of what they wrote.
/// - While nothing is copied it learns what is *usual*.
/// - As long as clients wait about as usual, the rate rises by an eighth.
/// - When they wait clearly longer, it falls by two fifths, and no further than to the *least* rate. There it learns
///   anew what is usual: other things than copying may have changed that.
/// - Where clients write so fast to what is copied that copying would not come to its end, it rises all the same.
struct CopyPace: Equatable, Sendable {
    static let least = 2 << 20
    /// The rate at which copying begins.
    static let first = 8 << 20
    private static let step = 1 << 20

    /// What happened since the last time.
    struct Report {
        /// Bytes copied a second.
        var copied: Int
        /// Whether clients wrote more than half as fast as was copied.
        var isOutrun = false
        /// What 99 of 100 writes took at most; `nil` if there were none.
        var wait: Duration?
    }

    private(set) var bytesPerSecond = first
    /// How long clients wait when nothing is copied; `nil` if that is not known yet.
    private(set) var usualWait: Duration?

    mutating func note(_ report: Report) {
        guard report.copied > 0 else {
            if let wait = report.wait { learn(wait) }
            bytesPerSecond = Self.first
            return
        }
        guard let wait = report.wait, !report.isOutrun else {
            return rise(by: bytesPerSecond, report)
        }
        guard let usual = usualWait ?? (bytesPerSecond <= Self.least ? wait : nil) else {
            bytesPerSecond = Self.least
            return
        }
        if wait < usual || bytesPerSecond <= Self.least { learn(wait) }
        if wait > (usualWait ?? usual) * 3 / 2 + .milliseconds(2) {
            bytesPerSecond = max(Self.least, min(bytesPerSecond, report.copied) / 5 * 3)
        } else {
            rise(by: bytesPerSecond / 8, report)
        }
    }

    private mutating func learn(_ wait: Duration) {
        usualWait = usualWait.map { ($0 * 3 + wait) / 4 } ?? wait
    }

    /// Not far above what is copied: something else may hold it back, and the rate has to be near when it is to fall.
    private mutating func rise(by bytes: Int, _ report: Report) {
        let most = max(Self.first, 2 * report.copied)
        bytesPerSecond = max(bytesPerSecond, min(bytesPerSecond + max(bytes, Self.step), most))
    }
}
