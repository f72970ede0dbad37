// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
import Model
internal import Node

/// The admin commands that show settings, and change them for the whole cluster.
enum SettingCommands {
    private static let name: AdminCommandDescription.Argument = .init("name", .text, "The setting, as named in tholos.yaml.")

    static let all: [NodeCommand] = [
        NodeCommand(
            "getsettings",
            .look,
            "Show the node's settings, and where each was set.",
            [.init("names", .texts, "Only these settings.")]
        ) { (arguments, context) throws(AdminFailure) in
            for name in arguments.texts("names") { _ = try setting(named: name) }
            return list(arguments.texts("names"), context)
        },
        NodeCommand(
            "setclustersetting",
            .change,
            "Change a setting on all nodes, without a restart.",
            [name, .init("value", .text, "Its value, as written in tholos.yaml.")]
        ) { (arguments, context) throws(AdminFailure) in try await change(arguments, to: arguments.text("value") ?? "", context) },
        NodeCommand("resetclustersetting", .change, "Return a setting to each node's own configuration.", [name]) {
            (arguments, context) throws(AdminFailure) in try await change(arguments, to: nil, context)
        },
    ]

    private static func list(_ names: [String], _ context: AdminContext) -> SettingList {
        SettingList(settings: context.settings.entries.filter { names.isEmpty || names.contains($0.name) })
    }

    private static func setting(named name: String) throws(AdminFailure) -> Setting {
        if let setting = Setting.named(name) { return setting }
        let advice: String = Setting.nameMeant(by: name).map { "did you mean \($0)?" } ?? "getsettings lists all"
        throw AdminFailure(.badRequest, "unknown setting \(AdminService.quoted(name)); \(advice)")
    }

    private static func change(
        _ arguments: AdminArguments,
        to text: String?,
        _ context: AdminContext
    ) async throws(AdminFailure) -> SettingList {
        let setting: Setting = try setting(named: arguments.text("name") ?? "")
        guard RuntimeSetting(rawValue: setting.name) != nil else {
            throw AdminFailure(.badRequest, "\(setting.name) is not mutable; change each node's configuration and restart it")
        }
        var parsed: Configuration = Configuration()
        do throws(ConfigurationError) {
            if let text { try parsed.set(setting.name, to: text, origin: .option("value")) }
        } catch {
            throw AdminFailure(.badRequest, error.problem)
        }
        // It is logged even if it seems to change nothing, since this node may not have heard of the latest value.
        let edit: SchemaEdit = .setting(name: setting.name, value: text == nil ? nil : setting.text(parsed))
        try await context.changeSchema(of: "the setting") { _ in [edit] }
        context.settings.removeOverride(of: setting.name)
        return list([setting.name], context)
    }
}
