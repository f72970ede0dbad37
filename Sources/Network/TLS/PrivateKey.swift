// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// The private key of a certificate.
final class PrivateKey: @unchecked Sendable {  // It never changes.
    let handle: OpaquePointer

    init?(pem: [UInt8]) {
        // Without a callback, OpenSSL would ask the terminal for a passphrase.
        guard let key = OpenSSL.reading(pem, { PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil) }) else { return nil }
        handle = key
    }

    deinit { EVP_PKEY_free(handle) }
}
