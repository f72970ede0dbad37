// SPDX-License-Identifier: Apache-2.0

/// When a certificate in one of the `TLSFiles` stops being valid.
package struct CertificateExpiry: Sendable {
    /// The setting that names its file.
    package let setting: String
    package let subject: String
    /// In seconds since 1970.
    package let time: Int64

    /// `time` as text.
    package var date: String { Certificate.date(Int(time)) }
}
