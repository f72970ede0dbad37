// SPDX-License-Identifier: Apache-2.0

/// Includes the declarations of another struct, so that commands can share them.
///
/// If a parent command includes the same struct, both get the same values, wherever they stand on the command line.
@propertyWrapper
package struct OptionGroup<Value: ParsableArguments>: Declaration {
    private var slot: Slot<Value> = Slot(Value())
    private var title: String?

    package var wrappedValue: Value {
        get { slot.value }
        set { slot = Slot(newValue) }
    }

    package init() {}

    /// Gives the group a heading of its own in the help.
    package init(title: String) { self.title = title }

    func declare(_ property: String, in signature: inout Signature) {
        signature.include(Signature(of: slot.value), title: title)
        signature.steps.append(
            .resolve { validated in
                var group = validated.first(Value.self) ?? slot.value
                try group.validate()
                slot.stored = group
                validated.append(group)
            }
        )
    }
}

// Only the parser writes to a slot, before the command can be shared.
extension OptionGroup: @unchecked Sendable where Value: Sendable {}
