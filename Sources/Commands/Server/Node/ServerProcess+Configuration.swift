// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Documents
import Foundation

extension ServerProcess {
    /// Describes this process for MongoDB's diagnostic commands.
    init(_ configuration: Configuration, processorCount: Int) {
        self.init()
        var system = utsname()
        uname(&system)
        func text(_ field: some Any) -> String {
            withUnsafeBytes(of: field) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
        }
        host = "\(text(system.nodename)):\(configuration.documentPort.number)"
        id = Int(getpid())
        arguments = CommandLine.arguments
        options = Document(
            Setting.all.filter { $0.text(configuration) != $0.defaultText }.map { ($0.name, .string($0.text(configuration))) }
        )
        machine = [
            "cpuAddrSize": .integer(Int.bitWidth), "memSizeMB": .int64(Int64(ProcessInfo.processInfo.physicalMemory >> 20)),
            "numCores": .integer(processorCount), "cpuArch": .string(text(system.machine)),
        ]
        operatingSystem = [
            "type": .string(text(system.sysname)), "name": .string(text(system.sysname)), "version": .string(text(system.release)),
        ]
        connectionLimit = configuration.nativeTransportConnectionsMax
        memory = { ProcessMemory().map { ($0.resident, $0.virtual) } }
        pageFaults = {
            var usage: rusage = rusage()
            return getrusage(RUSAGE_SELF.rawValue, &usage) == 0 ? usage.ru_majflt : nil
        }
        let address = configuration.documentHost
        if configuration.authenticator == .allowAll, !HostName.isLoopback(address) {
            startupWarnings = ["There is no authentication: anyone who can reach \(address) can read and change all data"]
        }
    }
}
