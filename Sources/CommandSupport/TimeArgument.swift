import ArgumentParser
import Essentials
import Glibc

/// A time argument: an RFC 3339 timestamp, or a time relative to now such as `-1h30m`.
package enum TimeArgument: ExpressibleByArgument, Equatable {
    /// Milliseconds since the Unix epoch.
    case at(Int64)
    case ago(Duration)

    package static let help =
        "a timestamp such as 2026-12-19T18:30:00Z, or a relative time such as -90s, -1h30m or -7d"

    init?(argument: String) {
        if argument.hasPrefix("-") {
            guard let age = Self.duration(argument.dropFirst()) else { return nil }
            self = .ago(age)
        } else {
            guard let time = Self.timestamp(argument) else { return nil }
            self = .at(time)
        }
    }

    /// The time in milliseconds since the Unix epoch.
    package var milliseconds: Int64 {
        switch self {
        case .at(let time): time
        case .ago(let age): SystemClock.unixMilliseconds - age.milliseconds
        }
    }

    /// The time elapsed since then, or zero for a future time.
    package var age: Duration {
        .milliseconds(max(0, SystemClock.unixMilliseconds - milliseconds))
    }

    private static func duration(_ text: Substring) -> Duration? {
        let units: [(name: String, milliseconds: Int64)] = [
            ("ms", 1), ("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000),
        ]
        var rest = text
        var total: Int64 = 0
        while !rest.isEmpty {
            let digits = rest.prefix { $0.isASCII && $0.isNumber }
            rest = rest.dropFirst(digits.count)
            guard let count = Int64(digits),
                let unit = units.first(where: { rest.hasPrefix($0.name) })
            else { return nil }
            rest = rest.dropFirst(unit.name.count)
            let (part, isTooLong) = count.multipliedReportingOverflow(by: unit.milliseconds)
            // 2^45 milliseconds, about 1,100 years, exceeds the age of any record.
            guard !isTooLong, part < 1 << 45, total < 1 << 45 else { return nil }
            total += part
        }
        return total > 0 ? .milliseconds(total) : nil
    }

    /// Parses an RFC 3339 timestamp, which must have a time zone to be unambiguous.
    private static func timestamp(_ text: String) -> Int64? {
        let form =
            /(\d{4})-(\d\d)-(\d\d)T(\d\d):(\d\d):(\d\d)(?:\.(\d+))?(?:Z|([+-])(\d\d):(\d\d))/
        guard let match = text.wholeMatch(of: form)?.output else { return nil }
        let fields = [match.1, match.2, match.3, match.4, match.5, match.6].compactMap { Int32($0) }
        guard fields.count == 6 else { return nil }
        var parts = tm()
        parts.tm_year = fields[0] - 1_900
        parts.tm_mon = fields[1] - 1
        parts.tm_mday = fields[2]
        parts.tm_hour = fields[3]
        parts.tm_min = fields[4]
        parts.tm_sec = fields[5]
        var seconds = Int64(timegm(&parts))
        // `timegm` normalizes invalid dates such as 31 February, so reject any field that it changed.
        guard parts.tm_mon == fields[1] - 1, parts.tm_mday == fields[2], parts.tm_hour == fields[3],
            parts.tm_min == fields[4]
        else { return nil }
        if let sign = match.8, let hours = match.9.flatMap({ Int64($0) }),
            let minutes = match.10.flatMap({ Int64($0) })
        {
            seconds -= (sign == "-" ? -1 : 1) * (hours * 3_600 + minutes * 60)
        }
        let fraction = ((match.7 ?? "") + "000").prefix(3)
        return seconds * 1_000 + (Int64(fraction) ?? 0)
    }
}
