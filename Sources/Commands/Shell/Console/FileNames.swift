// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// The names of files, for the Tab key.
package enum FileNames {
    /// The paths that begin with `start`, sorted; those of folders end with a slash. Names with a dot in front are there for who
    /// has typed it.
    package static func matches(of start: String) -> [String] {
        let name = String(start.reversed().prefix { $0 != "/" }.reversed())
        let folder = String(start.dropLast(name.count))
        let files = POSIXFileSystem()
        let place = folder.isEmpty ? "./" : HomeFolder.expand(folder)
        let names = (try? files.list(place)) ?? []
        let fitting = names.filter { $0.hasPrefix(name) && (!name.isEmpty || !$0.hasPrefix(".")) }
        return fitting.map { found in
            let isFolder = (try? files.kind(place + found)) == .directory
            return folder + found + (isFolder ? "/" : "")
        }
    }
}
