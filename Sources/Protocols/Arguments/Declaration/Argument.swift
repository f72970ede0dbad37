// SPDX-License-Identifier: Apache-2.0

/// What a shell offers for a positional argument.
package enum ArgumentCompletion: Sendable {
    /// The choices of its type, or else file names.
    case automatic
    case directory
}

/// A positional argument. Words fill them in the order of their declarations, and an array takes all that remain.
@propertyWrapper
package struct Argument<Value>: Declaration {
    private var slot: Slot<Value>
    private let rule: ValueRule
    private let help: ArgumentHelp
    private let completion: ArgumentCompletion

    package var wrappedValue: Value {
        get { slot.value }
        set { slot = Slot(newValue) }
    }

    private init(_ destination: Destination<Value>, _ help: ArgumentHelp, _ completion: ArgumentCompletion = .automatic) {
        slot = destination.slot
        rule = destination.rule
        self.help = help
        self.completion = completion
    }

    func declare(_ property: String, in signature: inout Signature) {
        signature.add(Parameter(kind: .positional, property: property, help: help, rule: rule, completion: completion))
    }
}

// Only the parser writes to a slot, before the command can be shared.
extension Argument: @unchecked Sendable where Value: Sendable {}

extension Argument {
    package init(help: ArgumentHelp) where Value: ExpressibleByArgument {
        self.init(.single(.standard), help)
    }

    package init(wrappedValue: Value, help: ArgumentHelp) where Value: ExpressibleByArgument {
        self.init(.single(.standard, initial: wrappedValue, defaultText: wrappedValue.argument), help)
    }

    package init<Wrapped: ExpressibleByArgument>(help: ArgumentHelp, completion: ArgumentCompletion = .automatic)
    where Value == Wrapped? {
        self.init(.optional(.standard), help, completion)
    }

    package init<Element: ExpressibleByArgument>(help: ArgumentHelp) where Value == [Element] {
        self.init(.repeated(.standard), help)
    }

    package init<Element: ExpressibleByArgument>(wrappedValue: Value, help: ArgumentHelp) where Value == [Element] {
        self.init(.repeated(.standard, initial: wrappedValue), help)
    }

    package init(help: ArgumentHelp, completion: ArgumentCompletion = .automatic, transform: @escaping (String) throws -> Value)
    where Value: ExpressibleByArgument {
        self.init(.single(Conversion(convert: transform)), help, completion)
    }

    package init<Element>(help: ArgumentHelp, transform: @escaping (String) throws -> Element) where Value == [Element] {
        self.init(.repeated(Conversion(convert: transform)), help)
    }

    package init<Element>(wrappedValue: Value, help: ArgumentHelp, transform: @escaping (String) throws -> Element)
    where Value == [Element] {
        self.init(.repeated(Conversion(convert: transform), initial: wrappedValue), help)
    }
}
