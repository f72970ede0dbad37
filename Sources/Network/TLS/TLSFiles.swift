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

    func read(_ fileSystem: any FileSystem) throws(TLSError) -> [UInt8]? {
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

    /// How many blocks with one of the labels begin, and whether the file ends within the first line of another.
    ///
    /// OpenSSL would take the blocks before a cut or a damaged one for the whole file.
    static func blocks(labeled labels: [String], in bytes: [UInt8]) -> (count: Int, isCut: Bool) {
        let lines: [ArraySlice<UInt8>] = bytes.split { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") }
        let starts: [[UInt8]] = labels.map { Array("-----BEGIN \($0)".utf8) }
        let count: Int = lines.count { line in line.contains(UInt8(ascii: "-")) && starts.contains { line.contains($0) } }
        return (count, lines.last.map { last in starts.contains { $0.starts(with: last) } } ?? false)
    }

    func certificates(in bytes: [UInt8]?) throws(TLSError) -> [Certificate] {
        guard let bytes else { return [] }
        let blocks = Self.blocks(labeled: ["CERTIFICATE", "TRUSTED"], in: bytes)
        guard blocks.count > 0 else { throw error("has no certificate in PEM format (-----BEGIN CERTIFICATE-----)") }
        let parsed = Certificate.all(inPEM: bytes)
        guard !blocks.isCut, parsed.count >= blocks.count else { throw error("has an incomplete or damaged certificate") }
        return parsed
    }

    func privateKey(in bytes: [UInt8]?) throws(TLSError) -> PrivateKey? {
        guard let bytes else { return nil }
        guard bytes.contains("PRIVATE KEY-----".utf8) else { throw error("has no private key in PEM format") }
        guard !bytes.contains("ENCRYPTED PRIVATE KEY".utf8), !bytes.contains("4,ENCRYPTED".utf8) else {
            throw error("is encrypted with a passphrase; decrypt it with `openssl pkey -in FILE -out NEW`")
        }
        guard let key = PrivateKey(pem: bytes) else { throw error("has an incomplete, damaged or unsupported private key") }
        return key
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
    /// The certificates of those who sign its peers' certificates, and their revocation lists.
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
