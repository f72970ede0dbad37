// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// How the sampled numbers of a key column are written, which tells amounts such as `19.90` from versions such as `1.1` and `1.10`.
///
/// Each number has one usual spelling, and only that may be stored as the number. So keys after the sample stay apart too,
/// although they are not remembered.
struct KeySpellings {
    /// A key that is written as a number.
    struct Key {
        let number: Double
        let places: Int
        /// The decimal places without trailing zeros.
        let neededPlaces: Int

        /// Returns nil for a number with an exponent.
        init?(_ field: ByteView, number: Double, decimal: UInt8?) {
            guard !FieldParser.hasExponent(field) else { return nil }
            self.number = number
            places = field.firstIndex(of: decimal ?? UInt8(ascii: ".")).map { field.count - $0 - 1 } ?? 0
            neededPlaces = max(0, places - field.buffer.reversed().prefix { $0 == UInt8(ascii: "0") }.count)
        }
    }

    /// This bounds the memory for large samples.
    private static let countMax: Int = 1 << 20

    /// The first key that a number would write in another way, with its line.
    private(set) var respelled: String?
    /// Whether two keys are one number, or one is written like `1e3`, which no program makes of a number.
    private var hasCodes: Bool = false
    private var places: [Double: Int] = [:]
    /// The fewest decimal places, by whether a number is whole.
    private var placesMin: [Bool: Int] = [:]

    var needsStrings: Bool { respelled != nil && hasCodes }
    var arePaddedNumbers: Bool { respelled != nil && !hasCodes }

    /// - Parameters:
    ///   - key: nil for a number with an exponent.
    ///   - respelled: a description of the key, if a number would write it in another way.
    mutating func add(_ key: Key?, respelled: String?) {
        self.respelled = self.respelled ?? respelled
        guard let key else {
            if respelled != nil { hasCodes = true }
            return
        }
        remember(key.number, places: key.places)
        placesMin[key.neededPlaces == 0] = min(key.places, placesMin[key.neededPlaces == 0] ?? .max)
    }

    /// Adds the sample of another file.
    mutating func merge(_ other: KeySpellings) {
        respelled = respelled ?? other.respelled
        if other.hasCodes { hasCodes = true }
        placesMin.merge(other.placesMin, uniquingKeysWith: min)
        for (number, count) in other.places { remember(number, places: count) }
    }

    /// Whether a key is written as its number is in the sample, or else padded as all sampled numbers are.
    func isUsual(_ key: Key) -> Bool {
        let padding = placesMin[key.neededPlaces == 0] ?? placesMin[key.neededPlaces != 0] ?? 0
        return key.places == places[key.number] ?? max(padding, key.neededPlaces)
    }

    private mutating func remember(_ number: Double, places count: Int) {
        guard places.count < Self.countMax || places[number] != nil else { return }
        if places.updateValue(count, forKey: number) ?? count != count { hasCodes = true }
    }
}
