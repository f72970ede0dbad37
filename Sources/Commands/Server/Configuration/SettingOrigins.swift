// SPDX-License-Identifier: Apache-2.0

/// Where the settings of a configuration were given.
struct SettingOrigins: Sendable, Equatable {
    var byName: [String: ConfigurationError.Origin] = [:]
    /// The settings whose line in the file has no value, and that nothing has overridden.
    var blank: Set<String> = []

    /// The origin as `system_views.settings` names it.
    func word(for name: String) -> String {
        switch byName[name] {
        case nil: "default"
        case .line?: "file"
        case .option(let source)?: source.hasPrefix("-") ? "option" : "environment"
        }
    }

    /// Configurations with the same values are equal, wherever those were given.
    static func == (_: SettingOrigins, _: SettingOrigins) -> Bool { true }
}
