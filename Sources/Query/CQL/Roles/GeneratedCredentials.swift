// SPDX-License-Identifier: Apache-2.0

internal import CQLProtocol
internal import Environment
internal import Model

/// The random values of `GENERATED PASSWORD` and `CREATE GENERATED ROLE`.
struct GeneratedCredentials: Sendable {
    private static let nameSizes: ClosedRange<Int> = 10...32
    private static let passwordSize: Int = 24
    /// Without the characters that look alike, or that a shell or a URI would have to escape.
    private static let passwordAlphabet: String = "abcdefghijkmnopqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789"

    /// The statement as if its client had chosen the values.
    private(set) var statement: AccessStatement
    private var values: [(column: String, text: String)] = []

    init(for statement: AccessStatement, random: any RandomSource) throws(CQLError) {
        self.statement = statement
        switch statement {
        case .createRole(var name, let ifNotExists, let options, let isUser):
            let filled: [AccessStatement.Option] = fill(options, random)
            for case .generatedName(let entries) in options {
                name = Identifier(try Self.name(entries, random), at: name.position)
                values.append(("generated_role_name", name.name))
            }
            self.statement = .createRole(name, ifNotExists: ifNotExists, filled, isUser: isUser)
        case .alterRole(let name, let ifExists, let options, let isUser):
            let filled: [AccessStatement.Option] = fill(options, random)
            self.statement = .alterRole(name, ifExists: ifExists, filled, isUser: isUser)
        default: break
        }
    }

    /// A row with the values; void if there are none.
    var result: StatementResult {
        RoleListing.result(
            "roles",
            columns: values.map { ($0.column, .text) },
            values.isEmpty ? [] : [values.map { ValueCoding.text($0.text) }]
        )
    }

    private mutating func fill(_ options: [AccessStatement.Option], _ random: any RandomSource) -> [AccessStatement.Option] {
        options.map { option in
            guard case .generatedPassword = option else { return option }
            let password: String = Self.text(of: Self.passwordAlphabet, size: Self.passwordSize, random)
            values.append(("generated_password", password))
            return .password(password, isHashed: false)
        }
    }

    private static func name(_ entries: [Property.Entry], _ random: any RandomSource) throws(CQLError) -> String {
        let given: (String) -> String? = { key in entries.last { $0.key.text == key }?.value.text }
        let sizeText: String = given("name_size") ?? String(nameSizes.upperBound)
        guard let size = Int(sizeText), nameSizes.contains(size) else {
            throw .invalid("name_size must be from \(nameSizes.lowerBound) to \(nameSizes.upperBound), but is '\(sizeText)'")
        }
        // A name that begins with a letter needs no quotes.
        let core: String = text(of: "abcdef", size: 1, random) + text(of: "0123456789abcdef", size: size - 1, random)
        return (given("name_prefix") ?? "") + core + (given("name_suffix") ?? "")
    }

    private static func text(of alphabet: String, size: Int, _ random: any RandomSource) -> String {
        let characters: [Character] = Array(alphabet)
        return String((0..<size).map { _ in characters[Int(random.next() % UInt64(characters.count))] })
    }
}
