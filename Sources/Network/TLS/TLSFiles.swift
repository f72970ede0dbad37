// SPDX-License-Identifier: Apache-2.0

package import Environment

/// Why TLS cannot be set up, or why a handshake failed.
package struct TLSError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}

/// A PEM file, with the setting or option that names it.
package struct PEMFile: Sendable {
    let setting: String
    let path: String?

    /// `path` is nil if the setting has no value.
    package init(_ setting: String, _ path: String?) {
        self.setting = setting
        self.path = path
    }

    func error(_ problem: String) -> TLSError { TLSError("\(setting): \(path ?? "") \(problem)") }

    fileprivate func read(_ fileSystem: any FileSystem) throws(TLSError) -> [UInt8]? {
        guard let path else { return nil }
        let bytes: [UInt8]?
        do {
            // A pipe has no size, and opening it could wait for ever.
            let isEmpty: Bool = if case .file(size: 0)? = try fileSystem.kind(path) { true } else { false }
            bytes = isEmpty ? [] : try SmallFile(path: path, fileSystem: fileSystem).read(limit: 16 << 20)
        } catch {
            throw self.error("cannot be read: \(error)")
        }
        guard let bytes else { throw error("does not exist, or is a folder") }
        guard !bytes.isEmpty else { throw error("is empty, or is not a regular file") }
        return bytes.starts(with: "\u{FEFF}".utf8) ? Array(bytes.dropFirst(3)) : bytes
    }
}

/// The files of one end of TLS connections.
package struct TLSFiles: Sendable {
    package struct Contents: Equatable, Sendable {
        let certificate: [UInt8]?
        let key: [UInt8]?
        let authority: [UInt8]?
    }

    /// Its certificate, followed by any intermediate certificates.
    let certificate: PEMFile
    let key: PEMFile
    /// The certificates of those who sign its peers' certificates.
    let authority: PEMFile

    package init(certificate: PEMFile, key: PEMFile, authority: PEMFile) {
        self.certificate = certificate
        self.key = key
        self.authority = authority
    }

    package func read(from fileSystem: any FileSystem) throws(TLSError) -> Contents {
        Contents(
            certificate: try certificate.read(fileSystem),
            key: try key.read(fileSystem),
            authority: try authority.read(fileSystem)
        )
    }
}
