// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Foundation

/// The endpoint and credentials, from the variables and files of the AWS CLI.
struct S3Settings {
    let credentials: S3Credentials.Source
    let region: String
    /// Nil for AWS.
    let endpoint: String?
    /// The URL of S3 in AWS.
    private let awsEndpoint: String
    let authorityFile: String?
    let attemptsMax: Int
    /// Whether the bucket is a part of the host name; nil to decide by the endpoint and the bucket's name.
    let isVirtualHosted: Bool?
    /// The headers that ask the server to encrypt a new object.
    let encryptionHeaders: [String]
    /// The size of all parts of an upload but the last, if the user has chosen one.
    let partSize: Int?

    /// `read` returns the content of a file, or nil if there is none.
    init(environment: [String: String], read: (String) throws -> [UInt8]?) throws {
        // Secrets that come from files often end with a line feed.
        let variables: [String: String] = environment.mapValues { Self.trimmed($0) }.filter { !$0.value.isEmpty }
        let profile: [String: String] = try Self.profile(variables, read)
        let ownEndpoint: String? = variables["AWS_ENDPOINT_URL_S3"] ?? variables["AWS_ENDPOINT_URL"]
        // Ignoring these would send the backup to another server.
        if ownEndpoint == nil, let name = ["services", "s3.endpoint_url"].first(where: { profile[$0] != nil }) {
            throw AdminFailure(.badRequest, "\(name) in an AWS profile is not supported; set AWS_ENDPOINT_URL")
        }
        region = variables["AWS_REGION"] ?? variables["AWS_DEFAULT_REGION"] ?? profile["region"] ?? "us-east-1"
        guard region.count <= 64, region.utf8.allSatisfy(S3Address.isUnreserved) else {
            throw AdminFailure(.badRequest, "AWS_REGION: expected a name such as eu-west-1, got \"\(region)\"")
        }
        endpoint = try Self.endpoint(ownEndpoint ?? profile["endpoint_url"], variable: "AWS_ENDPOINT_URL")
        func isOn(_ name: String) -> Bool { (variables["AWS_" + name.uppercased()] ?? profile[name])?.lowercased() == "true" }
        let fips = isOn("use_fips_endpoint") ? "-fips" : ""
        let isDualStack = isOn("use_dualstack_endpoint")
        let isChina = region.hasPrefix("cn-")
        let domain = isChina ? "amazonaws.com.cn" : "amazonaws.com"
        awsEndpoint = "https://s3\(fips)\(isDualStack ? ".dualstack" : "").\(region).\(domain)"
        // GovCloud's usual STS is the one for FIPS.
        let service = region.hasPrefix("us-gov-") && !isDualStack ? "sts" : "sts" + fips
        let dualStackDomain = isChina ? "api.amazonwebservices.com.cn" : "api.aws"
        credentials = try S3Credentials.Source(
            variables: variables,
            profile: profile,
            tokenService: "https://\(service).\(region).\(isDualStack ? dualStackDomain : domain)",
            hasOwnEndpoint: endpoint != nil
        )
        let style = variables["THOLOS_S3_ADDRESSING_STYLE"] ?? profile["s3.addressing_style"] ?? "auto"
        guard ["auto", "path", "virtual"].contains(style) else {
            throw AdminFailure(.badRequest, "THOLOS_S3_ADDRESSING_STYLE: expected auto, path or virtual, got \"\(style)\"")
        }
        isVirtualHosted = style == "auto" ? nil : style == "virtual"
        encryptionHeaders = try Self.encryptionHeaders(variables["THOLOS_S3_SSE"], key: variables["THOLOS_S3_SSE_KMS_KEY_ID"])
        partSize = try variables["THOLOS_S3_PART_MIB"].map { text in
            guard let size = Int(text), (5...1024).contains(size) else {
                throw AdminFailure(.badRequest, "THOLOS_S3_PART_MIB: expected 5 to 1024, got \"\(text)\"")
            }
            return size << 20
        }
        authorityFile = variables["AWS_CA_BUNDLE"] ?? profile["ca_bundle"]
        let attempts: String = variables["AWS_MAX_ATTEMPTS"] ?? profile["max_attempts"] ?? "12"
        attemptsMax = Int(attempts) ?? 0
        guard attemptsMax > 0 else { throw AdminFailure(.badRequest, "AWS_MAX_ATTEMPTS: expected 1 or more, got \"\(attempts)\"") }
    }

    /// The URL of a bucket, without a last slash.
    func url(of bucket: String) -> String {
        // The certificate of AWS covers only one more label.
        let isLabel: Bool = bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
        let server = endpoint ?? awsEndpoint
        guard isVirtualHosted ?? (endpoint == nil && isLabel) else { return "\(server)/\(bucket)" }
        return server.replacing("://", with: "://\(bucket).", maxReplacements: 1)
    }

    /// A checked URL without a last slash.
    static func endpoint(_ text: String?, variable: String) throws(AdminFailure) -> String? {
        guard let endpoint = text.map({ $0.hasSuffix("/") ? String($0.dropLast()) : $0 }) else { return nil }
        guard ["http://", "https://"].contains(where: endpoint.hasPrefix), !endpoint.contains(where: "@?# ".contains) else {
            let shown: String = endpoint.contains("@") ? "one with a user name" : "\"\(endpoint)\""
            throw AdminFailure(.badRequest, "\(variable): expected a URL such as https://HOST:PORT, got \(shown)")
        }
        return endpoint
    }

    private static func encryptionHeaders(_ method: String?, key: String?) throws(AdminFailure) -> [String] {
        guard method == nil || ["AES256", "aws:kms", "aws:kms:dsse"].contains(method) else {
            throw AdminFailure(.badRequest, "THOLOS_S3_SSE: expected AES256, aws:kms or aws:kms:dsse, got \"\(method ?? "")\"")
        }
        if let key, method?.hasPrefix("aws:kms") != true || key.utf8.contains(where: { $0 <= 32 }) {
            throw AdminFailure(.badRequest, "THOLOS_S3_SSE_KMS_KEY_ID needs THOLOS_S3_SSE=aws:kms, and a key id without spaces")
        }
        return [
            method.map { "x-amz-server-side-encryption: \($0)" }, key.map { "x-amz-server-side-encryption-aws-kms-key-id: \($0)" },
        ]
        .compactMap { $0 }
    }

    private static func profile(_ variables: [String: String], _ read: (String) throws -> [UInt8]?) throws -> [String: String] {
        let name: String = variables["AWS_PROFILE"] ?? "default"
        var found: [[String: String]] = []
        for (variable, file) in [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")] {
            guard let path = variables[variable] ?? variables["HOME"].map({ "\($0)/.aws/\(file)" }), let bytes = try read(path)
            else { continue }
            let all: [String: [String: String]] = try sections(of: bytes, path: path)
            found += [all[name], all["profile \(name)"]].compactMap { $0 }
        }
        guard !found.isEmpty || name == "default" else {
            throw AdminFailure(.badRequest, "AWS_PROFILE: the config and credentials files have no profile \"\(name)\"")
        }
        return Dictionary(found.joined().map { ($0.key, $0.value) }) { $1 }
    }

    /// Parses an INI file.
    ///
    /// A setting that is indented under `parent =` is named `parent.name`.
    private static func sections(of bytes: [UInt8], path: String) throws(AdminFailure) -> [String: [String: String]] {
        guard !bytes.contains(0) else { throw AdminFailure(.badRequest, "\(path) is not UTF-8; save it as that") }
        let text: String = String(decoding: bytes.trimmingPrefix([0xEF, 0xBB, 0xBF]), as: UTF8.self)
        var sections: [String: [String: String]] = [:]
        var section: String?
        var parent: (name: String, indent: Int)?
        for (index, whole) in text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).enumerated() {
            let (line, indent): (String, Int) = (trimmed(whole), whole.prefix(while: \.isWhitespace).count)
            guard let first = line.first, first != "#", first != ";" else { continue }
            if first == "[", let end = line.firstIndex(of: "]") {
                section = line[..<end].dropFirst().split { $0.isWhitespace || $0 == "\"" }.joined(separator: " ")
                parent = nil
                continue
            }
            // The line may hold a secret, so the error does not show it.
            guard let section, let mark = line.firstIndex(where: "=:".contains) else {
                throw AdminFailure(.badRequest, "\(path), line \(index + 1): expected [PROFILE], or NAME = VALUE below one")
            }
            var name: String = trimmed(line[..<mark]).lowercased()
            let value: String = trimmed(line[mark...].dropFirst())
            if let parent, indent > parent.indent {
                name = "\(parent.name).\(name)"
            } else {
                parent = value.isEmpty ? (name, indent) : nil
            }
            sections[section, default: [:]][name] = value.isEmpty ? nil : value
        }
        return sections
    }

    private static func trimmed(_ text: some StringProtocol) -> String { text.trimmingCharacters(in: .whitespacesAndNewlines) }
}
