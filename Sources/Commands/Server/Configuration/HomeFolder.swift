// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Expands `~` in paths, as a shell does.
enum HomeFolder {
    /// `path` with a leading `~` or `~user` replaced; nil if that home folder is unknown.
    static func expand(_ path: String) -> String? {
        guard path.hasPrefix("~") else { return path }
        // Earlier releases took it literally, and may have put data there.
        if FileManager.default.fileExists(atPath: "./" + path) { return "./" + path }
        let user: Substring = path.dropFirst().prefix { $0 != "/" }
        let rest: Substring = path.dropFirst(1 + user.count)
        if user.isEmpty, let home = ProcessInfo.processInfo.environment["HOME"], !home.isEmpty { return home + rest }
        guard let home = (user.isEmpty ? getpwuid(getuid()) : getpwnam(String(user)))?.pointee.pw_dir else { return nil }
        return String(cString: home) + rest
    }
}
