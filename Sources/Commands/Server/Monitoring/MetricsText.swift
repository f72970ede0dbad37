// SPDX-License-Identifier: Apache-2.0

/// Writes Prometheus's text exposition format, version 0.0.4.
struct MetricsText {
    enum Kind: String {
        case counter, gauge, histogram
    }

    /// The labels of a series, encoded once for all its metrics.
    struct Labels {
        fileprivate private(set) var bytes: [UInt8] = []

        init(_ pairs: KeyValuePairs<String, String> = [:]) {
            for (name, value) in pairs { append(name, value) }
        }

        func adding(_ name: String, _ value: String) -> Labels {
            var labels: Labels = self
            labels.append(name, value)
            return labels
        }

        private mutating func append(_ name: String, _ value: String) {
            if !bytes.isEmpty { bytes.append(UInt8(ascii: ",")) }
            bytes += "\(name)=\"".utf8
            for byte in value.utf8 {
                switch byte {
                case UInt8(ascii: "\\"), UInt8(ascii: "\""): bytes += [UInt8(ascii: "\\"), byte]
                case UInt8(ascii: "\n"): bytes += "\\n".utf8
                default: bytes.append(byte)
                }
            }
            bytes.append(UInt8(ascii: "\""))
        }
    }

    static let contentType: String = "text/plain; version=0.0.4; charset=utf-8"

    private(set) var bytes: [UInt8] = []
    private var name: String = ""

    /// Begins a metric, whose samples follow.
    mutating func begin(_ name: String, _ kind: Kind, _ help: String) {
        self.name = name
        bytes += "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n".utf8
    }

    /// - Parameters:
    ///   - value: an integer or a finite `Double`.
    ///   - labels: those of the series.
    ///   - suffix: of the name, for the parts of a histogram.
    mutating func sample(_ value: some Numeric & CustomStringConvertible, _ labels: Labels = Labels(), suffix: String = "") {
        bytes += name.utf8
        bytes += suffix.utf8
        if !labels.bytes.isEmpty {
            bytes.append(UInt8(ascii: "{"))
            bytes += labels.bytes
            bytes.append(UInt8(ascii: "}"))
        }
        bytes.append(UInt8(ascii: " "))
        bytes += value.description.utf8
        bytes.append(UInt8(ascii: "\n"))
    }

    /// A gauge with one series, or with none if the value is unknown.
    mutating func gauge(_ name: String, _ value: (some Numeric & CustomStringConvertible)?, _ help: String) {
        begin(name, .gauge, help)
        if let value { sample(value) }
    }

    mutating func counter(_ name: String, _ value: some Numeric & CustomStringConvertible, _ help: String) {
        begin(name, .counter, help)
        sample(value)
    }
}
