// SPDX-License-Identifier: Apache-2.0

/// When a certificate in one of the `TLSFiles` stops being valid.
package struct CertificateExpiry: Sendable {
    private static let noticeSeconds: Int64 = 30 * 24 * 3600

    /// The setting that names its file.
    package let setting: String
    package let subject: String
    /// In seconds since 1970.
    package let time: Int64
    /// From when its renewal is overdue, in seconds since 1970.
    package let warningTime: Int64

    /// Programs renew short-lived certificates after about two thirds of their life, so only the last quarter is a cause for alarm.
    /// A root takes long to replace, however short its life is.
    init(of certificate: Certificate, in file: PEMFile, isRoot: Bool) {
        setting = file.setting
        subject = certificate.subject
        time = certificate.notValidAfter
        let quarter = max(time - certificate.notValidBefore, 0) / 4
        warningTime = time - (isRoot ? Self.noticeSeconds : min(quarter, Self.noticeSeconds))
    }

    /// `time` as text.
    package var date: String { Certificate.date(time) }
}
