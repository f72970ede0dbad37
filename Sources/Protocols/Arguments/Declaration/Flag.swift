// SPDX-License-Identifier: Apache-2.0

/// How a flag is turned off.
package enum FlagInversion: Sendable {
    /// `--no-color` for `--color`. The last of the two wins.
    case prefixedNo
}

/// An option without a value, such as `--json`.
@propertyWrapper
package struct Flag<Value>: Declaration {
    private var slot: Slot<Value>
    private let initial: Bool?
    private let names: OptionNames
    private let inversion: FlagInversion?
    private let help: ArgumentHelp
    private let makeValue: (Bool) -> Value

    package var wrappedValue: Value {
        get { slot.value }
        set { slot = Slot(newValue) }
    }

    func declare(_ property: String, in signature: inout Signature) {
        let on = names.spellings(property)
        let off = inversion == nil ? [] : on.filter { $0.hasPrefix("--") }.map { "--no-\($0.dropFirst(2))" }
        let rule = ValueRule { name in slot.stored = makeValue(on.contains(name)) }
        var flag = Parameter(kind: .flag, property: property, names: on, negatedNames: off, help: help, rule: rule)
        if let initial, let negated = off.first { flag.rule.defaultText = initial ? flag.mainName : negated }
        signature.add(flag)
    }
}

// Only the parser writes to a slot, before the command can be shared.
extension Flag: @unchecked Sendable where Value: Sendable {}

extension Flag {
    package init(wrappedValue: Bool, name: OptionNames = .long, inversion: FlagInversion? = nil, help: ArgumentHelp)
    where Value == Bool {
        self.init(slot: Slot(wrappedValue), initial: wrappedValue, names: name, inversion: inversion, help: help) { $0 }
    }

    /// The value is nil if neither form of the flag is given.
    package init(name: OptionNames = .long, inversion: FlagInversion, help: ArgumentHelp) where Value == Bool? {
        self.init(slot: Slot(.some(nil)), initial: nil, names: name, inversion: inversion, help: help) { $0 }
    }
}
