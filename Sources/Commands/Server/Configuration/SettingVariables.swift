// SPDX-License-Identifier: Apache-2.0

/// The environment variables that give settings, and that a settings file refers to.
package struct SettingVariables: Sendable {
    private static let prefix: String = "THOLOS_"
    /// The shell read it before nodes did, so it must not override an existing file.
    static let documentPort: String = "THOLOS_DOCUMENT_PORT"

    private let values: [String: String]

    package init(_ values: [String: String] = [:]) { self.values = values }

    /// Whether a variable is the address of a service, such as the THOLOS_ADMIN_PORT that Kubernetes sets for `tholos-admin`.
    private func isServiceLink(_ variable: String) -> Bool {
        variable.hasSuffix("_PORT") && ["tcp://", "udp://", "sctp://"].contains { values[variable]?.hasPrefix($0) == true }
    }

    /// The settings in the form that `Configuration.apply` takes.
    package var options: [(name: String, option: String, value: String?)] {
        Setting.all.map { setting in
            let variable: String = Self.prefix + setting.name.uppercased()
            let isBlankPort: Bool = variable == Self.documentPort && values[variable] == ""
            return (setting.name, variable, isBlankPort || isServiceLink(variable) ? nil : values[variable])
        }
    }

    /// A warning for each variable that resembles a setting.
    ///
    /// They cannot stop the start, because the tools and Kubernetes use the prefix too.
    package var warnings: [String] {
        values.keys.filter { $0.hasPrefix(Self.prefix) }.sorted().compactMap { variable in
            let name: String = variable.dropFirst(Self.prefix.count).lowercased()
            let meant: String? = Setting.nameMeant(by: name).map { Self.prefix + $0.uppercased() }
            if meant == variable, isServiceLink(variable) {
                return
                    "Warning: the variable \(variable) has no effect, because it holds the address of a service and no port number"
            }
            guard meant != variable, !["password", "password_file"].contains(name) else { return nil }
            let advice: String? = meant.map { "did you mean \($0)?" } ?? CassandraSettings.fate(of: name)
            return advice.map { "Warning: the variable \(variable.debugDescription) is not a setting; \($0)" }
        }
    }

    /// Replaces `${NAME}` and `${NAME:-default}` in one value of the file.
    ///
    /// The result is not parsed again, so a variable cannot add settings.
    func expand(_ text: String, at origin: ConfigurationError.Origin) throws(ConfigurationError) -> String {
        var (result, rest): (String, Substring) = ("", text[...])
        while let opening = rest.firstRange(of: "${") {
            let before: Substring = rest[..<opening.lowerBound]
            result += before
            rest = rest[opening.upperBound...]
            if before.hasSuffix("$") {
                result += "{"
                continue
            }
            let body: Substring = rest.prefix { $0 != "}" }
            let name: Substring = body.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
            let tail: Substring = body[name.endIndex...]
            guard body.endIndex < rest.endIndex, !name.isEmpty, tail.isEmpty || tail.hasPrefix(":-"), !tail.contains("${") else {
                let found: String = String(text.prefix(80)).debugDescription
                throw ConfigurationError(origin: origin, problem: "expected ${NAME}, ${NAME:-default} or $${ in \(found)")
            }
            let value: String = values[String(name)] ?? ""
            guard !value.isEmpty || !tail.isEmpty else {
                let problem: String = "the variable \(name) is unset or empty; set it, or write ${\(name):-default}"
                throw ConfigurationError(origin: origin, problem: problem)
            }
            result += value.isEmpty ? String(tail.dropFirst(2)) : value
            rest = rest[body.endIndex...].dropFirst()
        }
        return result + rest
    }
}
