// SPDX-License-Identifier: Apache-2.0

/// The answer to `getsettings`, `setclustersetting` and `resetclustersetting`.
package struct SettingList: Codable, Sendable, Equatable {
    package struct Entry: Codable, Sendable, Equatable {
        package let name: String
        /// As it would be written in tholos.yaml.
        package let value: String
        /// `default`, `file`, `environment`, `option`, `cluster` or `admin`.
        package let origin: String
        /// Whether it can change while the node runs.
        package let isMutable: Bool

        package init(name: String, value: String, origin: String, isMutable: Bool) {
            (self.name, self.value, self.origin, self.isMutable) = (name, value, origin, isMutable)
        }
    }

    package let settings: [Entry]

    package init(settings: [Entry]) { self.settings = settings }
}
