// SPDX-License-Identifier: Apache-2.0

package import Model

extension TimeZoneNames {
    /// Reads zones from the system's tzdata.
    package func useSystemFiles() {
        use { try? SmallFile(path: "/usr/share/zoneinfo/\($0)", fileSystem: POSIXFileSystem()).read() }
    }
}
