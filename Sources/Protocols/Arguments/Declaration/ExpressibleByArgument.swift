// SPDX-License-Identifier: Apache-2.0

/// A type that one word of the command line can express.
package protocol ExpressibleByArgument: SendableMetatype {
    /// Nil if the word is no value of this type.
    init?(argument: String)

    /// The word for this value, which the help shows as a default.
    var argument: String { get }

    /// All valid words, for the help and the completions. It is empty if they cannot be listed.
    static var choices: [String] { get }
}

extension ExpressibleByArgument where Self: LosslessStringConvertible {
    package init?(argument: String) { self.init(argument) }
    package var argument: String { description }
    package static var choices: [String] { [] }
}

extension ExpressibleByArgument where Self: CaseIterable & RawRepresentable, RawValue == String {
    package init?(argument: String) { self.init(rawValue: argument) }
    package var argument: String { rawValue }
    package static var choices: [String] { allCases.map { $0.rawValue } }
}

extension String: ExpressibleByArgument {}
extension Int: ExpressibleByArgument {}
extension UInt16: ExpressibleByArgument {}
extension UInt64: ExpressibleByArgument {}
extension Double: ExpressibleByArgument {}

/// Turns a word into a value, either by the rules of its type or with a declaration's `transform`.
struct Conversion<Value> {
    var choices: [String] = []
    let convert: (String) throws -> Value
}

/// The word is no value of the property's type.
struct NotConvertible: Error {}

extension Conversion where Value: ExpressibleByArgument {
    static var standard: Conversion {
        Conversion(choices: Value.choices) { word in
            guard let value = Value(argument: word) else { throw NotConvertible() }
            return value
        }
    }
}
