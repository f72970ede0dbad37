// SPDX-License-Identifier: Apache-2.0

/// Gives a subcommand the parsed and validated command above it.
@propertyWrapper
package struct ParentCommand<Value: ParsableCommand>: Declaration {
    private let slot: Slot<Value> = Slot(nil)

    package var wrappedValue: Value { slot.value }

    package init() {}

    func declare(_ property: String, in signature: inout Signature) {
        signature.steps.append(.resolve { validated in slot.stored = validated.first(Value.self) })
    }
}

// Only the parser writes to a slot, before the command can be shared.
extension ParentCommand: @unchecked Sendable where Value: Sendable {}
