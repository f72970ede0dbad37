// SPDX-License-Identifier: Apache-2.0

/// Reads and writes whole numbers with a unit: `32MiB`, `100ms`.
struct Quantity: Sendable {
    /// A unit and how many of the smallest one it is; the smallest first.
    let units: [(name: String, factor: Int)]
    /// The unit that 0 is written with.
    let zeroUnit: String

    /// In bytes.
    static let sizes = Quantity(
        units: [("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)],
        zeroUnit: "MiB"
    )

    /// In milliseconds.
    static let durations = Quantity(
        units: [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)],
        zeroUnit: "ms"
    )

    /// The units, for a message.
    var names: String { units.map(\.name).joined(separator: ", ") }

    /// The shortest text for `value`.
    func format(_ value: Int) -> String {
        for unit in units.reversed() where value != 0 && value.isMultiple(of: unit.factor) {
            return "\(value / unit.factor)\(unit.name)"
        }
        return "\(value)\(zeroUnit)"
    }

    /// The value of `text`, in the smallest unit.
    func parse(_ text: String) throws(Setting.Refusal) -> Int {
        let number = text.prefix { $0.isASCII && ($0.isNumber || $0 == "." || $0 == "_") }
        let name = text.dropFirst(number.count).drop { $0 == " " }.lowercased()
        let parts = number.filter { $0 != "_" }.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count <= 2, let digits = Int(parts.joined()) else { throw Setting.Refusal() }
        if digits == 0, name.isEmpty { return 0 }
        // Kubernetes writes Mi for MiB. M and MB are left out, since tools disagree on whether they are decimal.
        let spelling = name.hasSuffix("i") ? name + "b" : name
        guard let unit = units.first(where: { $0.name.lowercased() == spelling }) else {
            throw Setting.Refusal(hint: "the unit must be one of \(names)")
        }
        let (value, overflow) = digits.multipliedReportingOverflow(by: unit.factor)
        guard !overflow else { throw Setting.Refusal() }
        return parts.dropFirst().joined().reduce(value) { value, _ in value / 10 }
    }
}
