// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Model

extension SelectPlanner {
    /// `token(…)` of selectors that are not the partition key: the token that their values would have as one.
    ///
    /// There must be an argument for each column of the partition key.
    mutating func compileToken(of terms: [Term]) throws(CQLError) -> (Selector, CQLType) {
        var arguments: [Selector] = []
        for (term, column) in zip(terms, table.partitionKey) {
            guard term.isOnlySelected else {
                arguments.append(.constant(try compiler.compile(term, as: column.type, for: "arg\(arguments.count)(system.token)")))
                continue
            }
            let (selector, type) = try compile(term, as: column.type)
            guard type.isAssignable(to: column.type) else {
                throw .invalid(
                    "\(term.position) Type error: \(SelectorName.of(term)) of type \(type) cannot be passed as argument"
                        + " \(arguments.count) of function system.token of type \(column.type)"
                )
            }
            arguments.append(selector)
        }
        return (.call(.token(isComposite: terms.count > 1), arguments), .bigint)
    }
}
