// SPDX-License-Identifier: Apache-2.0

/// A property wrapper that the parser fills.
protocol Declaration {
    /// Adds itself to the signature of its struct. `property` is the hyphenated name of the wrapped property.
    func declare(_ property: String, in signature: inout Signature)
}

/// The declarations of one instance of a command, including those of its option groups. Their rules write into that instance.
struct Signature {
    /// What remains to do once the words are stored.
    enum Step {
        case require(Parameter)
        /// Completes an option group or a reference to the parent.
        case resolve((inout ValidatedArguments) throws -> Void)
    }

    private(set) var parameters: [Parameter] = []
    var steps: [Step] = []

    init(of arguments: any ParsableArguments) {
        // Swift stores the wrapper of `name` as `_name`.
        for case (let label?, let value) in Mirror(reflecting: arguments).children where label.hasPrefix("_") {
            (value as? any Declaration)?.declare(String(label.dropFirst()).hyphenated, in: &self)
        }
    }

    mutating func add(_ parameter: Parameter) {
        parameters.append(parameter)
        if parameter.rule.isRequired { steps.append(.require(parameter)) }
    }

    mutating func include(_ group: Signature, title: String?) {
        for var parameter in group.parameters {
            parameter.title = title ?? parameter.title
            parameters.append(parameter)
        }
        steps += group.steps
    }
}

/// The commands and option groups that have passed validation, from the root down.
struct ValidatedArguments {
    private var values: [any ParsableArguments] = []

    mutating func append(_ value: any ParsableArguments) { values.append(value) }

    func first<Value: ParsableArguments>(_ wanted: Value.Type) -> Value? { values.first { type(of: $0) == wanted } as? Value }
}
