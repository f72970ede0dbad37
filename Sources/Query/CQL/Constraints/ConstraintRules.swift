// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// Which constraints a column may have, by the rules of Cassandra 6. Rows that exist are not tested.
extension TableSchema {
    /// The table with the constraints of new columns, which it has already.
    func constraining(_ definitions: [ColumnDefinition]) throws(CQLError) -> TableSchema {
        var options: TableOptions = options
        for definition in definitions where !definition.constraints.isEmpty {
            let column: ColumnSchema = try resolve(definition.name)
            options.constraints[column.id] = try column.constraints(definition.constraints)
        }
        return options.constraints == self.options.constraints ? self : changing(options: options)
    }

    func constraining(_ column: ColumnSchema, by definitions: [ConstraintDefinition]) throws(CQLError) -> TableSchema {
        var options: TableOptions = options
        options.constraints[column.id] = definitions.isEmpty ? nil : try column.constraints(definitions)
        return changing(options: options)
    }
}

extension ColumnSchema {
    private static let constraintsMax: Int = 64

    fileprivate func constraints(_ definitions: [ConstraintDefinition]) throws(CQLError) -> [ColumnConstraint] {
        guard type != .counter else { throw .notYet("a constraint on the counter \(name), whose sum no write knows,") }
        guard definitions.count <= Self.constraintsMax else {
            throw .invalid("Column '\(name)' has \(definitions.count) constraints; at most \(Self.constraintsMax) are allowed")
        }
        var all: [ColumnConstraint] = []
        for definition in definitions {
            let new: ColumnConstraint = try constraint(definition)
            for old in all where old.kind == new.kind {
                guard old.sign != new.sign || old.sign == "!=" && old != new else {
                    throw .invalid("There are duplicate constraint definitions on column '\(name)': \(new.text(of: self))")
                }
                guard try old.agrees(with: new, self) else {
                    throw .invalid("Constraints of \(name) are not satisfiable: \(old.text(of: self)), \(new.text(of: self))")
                }
            }
            all.append(new)
        }
        return all
    }

    private func constraint(_ definition: ConstraintDefinition) throws(CQLError) -> ColumnConstraint {
        let (written, position): (String, SourcePosition) = (definition.name.name, definition.name.position)
        guard definition.isCall || written == name else {
            throw .invalid("\(position) Constraint \(written) was not specified on the column it belongs to; write \(name)")
        }
        guard let kind = definition.isCall ? ColumnConstraint.Kind(rawValue: written) : .scalar,
            definition.isCall != (kind == .scalar)
        else {
            throw .invalid(
                "\(position) Unrecognized constraint function \(written); there are LENGTH, OCTET_LENGTH, JSON and REGEXP"
            )
        }
        let title: String = written.uppercased()
        if kind == .notNull, isInKey {
            throw .invalid("NOT NULL constraint can not be specified on the key column '\(name)', which is never null")
        }
        guard kind.applies(to: type) else {
            throw .invalid(
                "\(position) Constraint \(kind == .scalar ? "of a value" : title) cannot be used on column '\(name)' of type \(type)"
            )
        }
        guard let operandType = kind.operandType(type) else {
            guard definition.comparison == nil else { throw .invalid("\(position) \(title)() is compared with nothing") }
            return ColumnConstraint(kind)
        }
        guard let (sign, literal) = definition.comparison, kind != .regexp || sign.comparison == nil else {
            throw .invalid("\(position) \(title)() needs \(kind == .regexp ? "= or != and a pattern" : "an operator and a number")")
        }
        let operand: [UInt8] = try ExpressionCompiler.constant(literal, operandType, name)
        if kind == .regexp { _ = try ConstraintCheck.expression(operand) }
        return ColumnConstraint(kind, sign: sign.rawValue, operand: operand)
    }
}

extension ColumnConstraint.Kind {
    fileprivate func applies(to type: CQLType) -> Bool {
        switch self {
        case .notNull: true
        case .scalar: type.isNumeric || [.date, .time, .timestamp].contains(type)
        case .length, .octetLength: [.text, .ascii, .blob].contains(type)
        case .json, .regexp: [.text, .ascii].contains(type)
        }
    }

    /// Nil if it has no operand.
    func operandType(_ column: CQLType) -> CQLType? {
        switch self {
        case .notNull, .json: nil
        case .scalar: column
        case .length, .octetLength: .int
        case .regexp: .text
        }
    }
}

extension ColumnConstraint {
    /// As it stands after `CHECK`.
    func text(of column: ColumnSchema) -> String {
        if kind == .notNull { return "NOT NULL" }
        let subject: String = kind == .scalar ? CQLIdentifier.quotedIfNeeded(column.name) : kind.rawValue.uppercased() + "()"
        guard let type = kind.operandType(column.type) else { return subject }
        return "\(subject) \(sign) \(operand.withView { type.literal($0) })"
    }

    /// Whether a value passes that compares so with the operand.
    func holds(_ order: Int) -> Bool {
        Relation.Operator(rawValue: sign)?.comparison?.holds(order) ?? ((order == 0) == (sign == "="))
    }

    /// Whether some value could pass both: one of the operands, or one before, between or after them.
    fileprivate func agrees(with other: ColumnConstraint, _ column: ColumnSchema) throws(CQLError) -> Bool {
        guard kind != .regexp, let type = kind.operandType(column.type) else { return true }
        let order: Int = try type.order(operand, other.operand)
        return [(-1, -1), (0, order), (-order, order), (-order, 0), (1, 1)].contains { holds($0) && other.holds($1) }
    }
}
