// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Environment
import Foundation
import Model

/// Keys that sign requests.
struct S3Credentials: Equatable {
    /// Where they come from. Each source is named by the user's settings, and none is an instance metadata service.
    enum Source: Equatable {
        case fixed(S3Credentials)
        /// A command of the shell that prints them as JSON.
        case process(String)
        /// An agent beside a container, with its authorization token or the file that has it.
        case container(url: String, token: String?, tokenFile: String?)
        /// STS's `AssumeRoleWithWebIdentity`.
        case webIdentity(url: String, role: String, session: String, tokenFile: String)
    }

    /// The JSON of a process or of a container's agent.
    private struct Answer: Decodable {
        private enum CodingKeys: String, CodingKey {
            case key = "AccessKeyId"
            case secret = "SecretAccessKey"
            case sessionToken = "SessionToken"
            case token = "Token"
            case expiration = "Expiration"
        }

        let key: String
        let secret: String
        let sessionToken: String?
        let token: String?
        let expiration: String?
    }

    static let processTimeoutCode: String = "ProcessTimeout"
    private static let processSecondsMax: UInt64 = 60

    let accessKey: String
    let secretKey: String
    let sessionToken: String?
    /// In seconds since 1970; nil if they do not expire.
    var expiry: Int64?

    /// Sends a request without a signature, and returns the status and body of its response.
    typealias Send = (_ url: String, _ header: String, _ form: String?) throws -> (status: Int, body: [UInt8])

    /// Gets current ones. No error shows a response that may hold a secret.
    static func fetch(from source: Source, send: Send) throws -> S3Credentials {
        switch source {
        case .fixed(let credentials): return credentials
        case .process(let command): return try parse(json: output(of: command), from: "credential_process")
        case .container(let url, let token, let tokenFile):
            let authorization = try tokenFile.map(self.token(in:)) ?? token
            let response = try send(url, authorization.map { "authorization: \($0)" } ?? "accept: application/json", nil)
            guard response.status == 200 else { throw S3Error(description: "\(url) answered with HTTP status \(response.status)") }
            return try parse(json: response.body, from: url)
        case .webIdentity(let url, let role, let session, let tokenFile):
            let fields = [
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role, "RoleSessionName": session,
                "WebIdentityToken": try token(in: tokenFile),
            ]
            let form = String(S3Address.target(key: "", query: fields).dropFirst("/?".count))
            let response = try send(url + "/", "content-type: application/x-www-form-urlencoded", form)
            let xml = XMLValues(response.body)
            func value(_ name: String) -> String? { xml?["AssumeRoleWithWebIdentityResult/Credentials/\(name)"].first }
            guard response.status == 200, let key = value("AccessKeyId"), let secret = value("SecretAccessKey") else {
                let reason = xml?["Error/Message"].first?.prefix(300) ?? "HTTP status \(response.status)"
                throw S3Error(description: "\(url) refused the web identity for \(role): \(reason)")
            }
            return try checked(key, secret, value("SessionToken"), expiration: value("Expiration"), from: url)
        }
    }

    private static func parse(json: [UInt8], from origin: String) throws -> S3Credentials {
        guard let answer = try? JSONDecoder().decode(Answer.self, from: Data(json)) else {
            throw S3Error(description: "\(origin) gave no JSON with AccessKeyId and SecretAccessKey")
        }
        return try checked(
            answer.key,
            answer.secret,
            [answer.sessionToken, answer.token].compactMap { $0 }.first { !$0.isEmpty },
            expiration: answer.expiration,
            from: origin
        )
    }

    private static func checked(
        _ key: String,
        _ secret: String,
        _ token: String?,
        expiration: String?,
        from origin: String
    ) throws -> S3Credentials {
        let expiry = (expiration == "" ? nil : expiration).map { TimestampText.parse(Array($0.utf8)[...]) }
        guard [key, secret, token ?? ""].allSatisfy({ $0.utf8.allSatisfy { $0 >= 32 } }), expiry != .some(nil) else {
            throw S3Error(description: "\(origin) gave credentials with a control character, or an Expiration that is no time")
        }
        return S3Credentials(accessKey: key, secretKey: secret, sessionToken: token, expiry: expiry?.map { $0 / 1000 })
    }

    /// The file is read each time, since its owner replaces the token before it expires.
    private static func token(in path: String) throws -> String {
        let bytes = try SmallFile(path: path, fileSystem: POSIXFileSystem()).read() ?? []
        let token = String(decoding: bytes, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
        guard !token.isEmpty, token.utf8.allSatisfy({ $0 >= 32 }) else { throw S3Error(description: "\(path) holds no token") }
        return token
    }

    private static func output(of command: String) throws -> [UInt8] {
        // If the parent has ignored this signal, Linux would discard the exit status.
        signal(SIGCHLD, SIG_DFL)
        // The first line is the id of the process, which popen does not tell.
        guard let pipe = popen("echo $$\n" + command, "re") else { throw S3Error(description: "cannot start credential_process") }
        let deadline = SystemClock().monotonicNanoseconds() + processSecondsMax * 1_000_000_000
        var waiting = pollfd(fd: fileno(pipe), events: Int16(POLLIN), revents: 0)
        var bytes: [UInt8] = []
        var block = [UInt8](repeating: 0, count: 4096)
        while bytes.count < 1 << 16 {
            guard SystemClock().monotonicNanoseconds() < deadline else {
                if let id = pid_t(String(decoding: bytes.prefix { $0 != 0x0A }, as: UTF8.self)) { kill(id, SIGKILL) }
                pclose(pipe)
                throw S3Error(code: processTimeoutCode, description: "credential_process did not end within \(processSecondsMax) s")
            }
            guard poll(&waiting, 1, 1000) > 0 else { continue }
            let count = read(waiting.fd, &block, 4096)
            guard count > 0 else { break }
            bytes += block.prefix(count)
        }
        let status = pclose(pipe)
        guard status == 0 else { throw S3Error(description: "credential_process failed with exit code \(status >> 8 & 255)") }
        return Array(bytes.drop { $0 != 0x0A })
    }
}

extension S3Credentials.Source {
    /// The hosts that may give credentials without TLS: this machine, and the agents of ECS and EKS.
    private static let agentHosts: Set<String> = ["localhost", "::1", "169.254.170.2", "169.254.170.23", "fd00:ec2::23"]

    /// Chooses in the order of the AWS CLI: keys in variables, a web identity, the profile, and a container's agent.
    init(variables: [String: String], profile: [String: String], tokenService: String, hasOwnEndpoint: Bool) throws(AdminFailure) {
        let hasKeyVariables = variables["AWS_ACCESS_KEY_ID"] != nil || variables["AWS_SECRET_ACCESS_KEY"] != nil
        func credential(_ name: String) throws(AdminFailure) -> String? {
            let value = hasKeyVariables || name.hasPrefix("AWS_CONTAINER") ? variables[name] : profile[name.lowercased()]
            guard value?.utf8.contains(where: { $0 < 32 }) != true else {
                throw AdminFailure(.badRequest, "\(name) has a control character")
            }
            return value
        }
        let tokenFile = variables["AWS_WEB_IDENTITY_TOKEN_FILE"] ?? profile["web_identity_token_file"]
        if !hasKeyVariables, let tokenFile {
            guard let role = variables["AWS_ROLE_ARN"] ?? profile["role_arn"] else {
                throw AdminFailure(.badRequest, "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN")
            }
            let named = variables["AWS_ENDPOINT_URL_STS"] ?? variables["AWS_ENDPOINT_URL"] ?? profile["endpoint_url"]
            // The token of another server must not go to AWS.
            guard named != nil || !hasOwnEndpoint else {
                throw AdminFailure(.badRequest, "a web identity with AWS_ENDPOINT_URL_S3 needs AWS_ENDPOINT_URL_STS")
            }
            let url =
                try S3Settings.endpoint(named, variable: "AWS_ENDPOINT_URL_STS") ?? tokenService
            let session = variables["AWS_ROLE_SESSION_NAME"] ?? profile["role_session_name"] ?? "tholos"
            self = .webIdentity(url: url, role: role, session: session, tokenFile: tokenFile)
        } else if !hasKeyVariables, profile["role_arn"] != nil {
            throw AdminFailure(.badRequest, "role_arn in an AWS profile needs web_identity_token_file; or use credential_process")
        } else if let key = try credential("AWS_ACCESS_KEY_ID"), let secret = try credential("AWS_SECRET_ACCESS_KEY") {
            self = .fixed(S3Credentials(accessKey: key, secretKey: secret, sessionToken: try credential("AWS_SESSION_TOKEN")))
        } else if !hasKeyVariables, let command = profile["credential_process"] {
            self = .process(command)
        } else if !hasKeyVariables, let url = variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            try Self.check(agent: url)
            let token = try credential("AWS_CONTAINER_AUTHORIZATION_TOKEN")
            self = .container(url: url, token: token, tokenFile: variables["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])
        } else if !hasKeyVariables, variables["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] != nil {
            throw AdminFailure(
                .badRequest,
                "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI names no host; set AWS_CONTAINER_CREDENTIALS_FULL_URI to the agent's whole URL"
            )
        } else {
            throw AdminFailure(
                .badRequest,
                "no credentials for S3; set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, put them in ~/.aws/credentials, or set "
                    + "up a web identity, container credentials or credential_process (instance roles and SSO are not supported)"
            )
        }
    }

    /// Any other address is refused, also with TLS, so that none leads to an instance metadata service.
    private static func check(agent url: String) throws(AdminFailure) {
        let parts = URLComponents(string: url)
        let host = parts?.host?.lowercased().trimmingCharacters(in: CharacterSet(charactersIn: "[]")) ?? ""
        let labels = host.split(separator: ".", omittingEmptySubsequences: false)
        let isAgent = agentHosts.contains(host) || labels.count == 4 && labels[0] == "127" && labels.allSatisfy { UInt8($0) != nil }
        let isName = !host.contains(":") && labels.last?.first?.isLetter == true
        guard parts?.user == nil, parts?.scheme == "https" && (isAgent || isName) || parts?.scheme == "http" && isAgent else {
            throw AdminFailure(
                .badRequest,
                "AWS_CONTAINER_CREDENTIALS_FULL_URI: expected a URL on loopback or of the agent of ECS or EKS, or https:// with a "
                    + "host name; got the host \"\(host)\""
            )
        }
    }
}
