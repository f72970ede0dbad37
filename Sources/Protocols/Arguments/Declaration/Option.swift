// SPDX-License-Identifier: Apache-2.0

/// Which words an option takes as its value.
package enum OptionParsing: Sendable {
    /// The next word, unless it begins with a dash.
    case next
    /// The next word, whatever it is, as in `--offset -5`.
    case unconditional

    /// The same for an array, which takes one word at each occurrence.
    package static let unconditionalSingleValue: OptionParsing = .unconditional
}

/// A named value: `--port 3` or `--port=3`. An array collects all occurrences, and otherwise the last one wins.
@propertyWrapper
package struct Option<Value>: Declaration {
    private var slot: Slot<Value>
    private let rule: ValueRule
    private let names: OptionNames
    private let parsing: OptionParsing
    private let help: ArgumentHelp

    package var wrappedValue: Value {
        get { slot.value }
        set { slot = Slot(newValue) }
    }

    private init(_ destination: Destination<Value>, _ names: OptionNames, _ parsing: OptionParsing, _ help: ArgumentHelp) {
        slot = destination.slot
        rule = destination.rule
        self.names = names
        self.parsing = parsing
        self.help = help
    }

    func declare(_ property: String, in signature: inout Signature) {
        signature.add(
            Parameter(kind: .option(parsing), property: property, names: names.spellings(property), help: help, rule: rule)
        )
    }
}

// Only the parser writes to a slot, before the command can be shared.
extension Option: @unchecked Sendable where Value: Sendable {}

extension Option {
    package init(name: OptionNames = .long, parsing: OptionParsing = .next, help: ArgumentHelp) where Value: ExpressibleByArgument {
        self.init(.single(.standard), name, parsing, help)
    }

    package init(wrappedValue: Value, name: OptionNames = .long, parsing: OptionParsing = .next, help: ArgumentHelp)
    where Value: ExpressibleByArgument {
        self.init(.single(.standard, initial: wrappedValue, defaultText: wrappedValue.argument), name, parsing, help)
    }

    package init<Wrapped: ExpressibleByArgument>(name: OptionNames = .long, parsing: OptionParsing = .next, help: ArgumentHelp)
    where Value == Wrapped? {
        self.init(.optional(.standard), name, parsing, help)
    }

    package init<Element: ExpressibleByArgument>(
        wrappedValue: Value,
        name: OptionNames = .long,
        parsing: OptionParsing = .next,
        help: ArgumentHelp
    ) where Value == [Element] {
        self.init(.repeated(.standard, initial: wrappedValue), name, parsing, help)
    }

    // An optional property fits this initializer too, and must not become required.
    @_disfavoredOverload
    package init(name: OptionNames = .long, help: ArgumentHelp, transform: @escaping (String) throws -> Value) {
        self.init(.single(Conversion(convert: transform)), name, .next, help)
    }

    package init<Wrapped>(name: OptionNames = .long, help: ArgumentHelp, transform: @escaping (String) throws -> Wrapped)
    where Value == Wrapped? {
        self.init(.optional(Conversion(convert: transform)), name, .next, help)
    }

    package init<Element>(
        wrappedValue: Value,
        name: OptionNames = .long,
        help: ArgumentHelp,
        transform: @escaping (String) throws -> Element
    ) where Value == [Element] {
        self.init(.repeated(Conversion(convert: transform), initial: wrappedValue), name, .next, help)
    }
}
