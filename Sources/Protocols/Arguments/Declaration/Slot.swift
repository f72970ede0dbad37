// SPDX-License-Identifier: Apache-2.0

internal import Bytes

/// Holds the value of a declared property.
///
/// Reflection can read a struct but not change it, so the parser writes through this reference. It does so only before it hands
/// out the command. A later assignment to the property makes a new slot, so copies of a command share no mutable state.
final class Slot<Value> {
    var stored: Value?

    init(_ value: Value?) { stored = value }

    var value: Value {
        guard let stored else { invariantFailure("a required argument is read from a command that was not parsed") }
        return stored
    }
}

/// A slot, and the rule by which words fill it. `@Option` and `@Argument` share these rules.
struct Destination<Value> {
    let slot: Slot<Value>
    let rule: ValueRule

    /// The last word wins. One is required unless there is an initial value.
    static func single(_ conversion: Conversion<Value>, initial: Value? = nil, defaultText: String = "") -> Destination {
        let slot = Slot(initial)
        let rule = ValueRule(isRequired: initial == nil, choices: conversion.choices, defaultText: defaultText) {
            slot.stored = try conversion.convert($0)
        }
        return Destination(slot: slot, rule: rule)
    }

    /// The last word wins, and the value is nil without one.
    static func optional<Wrapped>(_ conversion: Conversion<Wrapped>) -> Destination where Value == Wrapped? {
        single(Conversion(choices: conversion.choices, convert: conversion.convert), initial: .some(nil))
    }

    /// Each word adds an element. One is required unless there is an initial value.
    static func repeated<Element>(_ conversion: Conversion<Element>, initial: Value? = nil) -> Destination
    where Value == [Element] {
        invariant(initial?.isEmpty != false, "the default of a repeated argument must be empty")
        let slot = Slot<Value>([])
        let rule = ValueRule(isRequired: initial == nil, isRepeated: true, choices: conversion.choices) {
            slot.stored?.append(try conversion.convert($0))
        }
        return Destination(slot: slot, rule: rule)
    }
}
