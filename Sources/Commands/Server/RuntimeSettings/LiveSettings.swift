// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Assembly
import CQL
internal import Cluster
internal import Environment
import Model
internal import Node
import Synchronization

/// The settings in force on a node: its configuration, overridden by the cluster's values, overridden by admin commands.
final class LiveSettings: Sendable {
    private struct State {
        var current: Configuration
        /// The cluster's values as last seen.
        var cluster: [String: String] = [:]
        /// The origins of the settings that override the configuration.
        var overrides: [String: String] = [:]
        var database: Database?
    }

    private let configured: Configuration
    private let log: NodeLog?
    private let state: Mutex<State>

    init(_ configuration: Configuration, log: NodeLog?) {
        configured = configuration
        self.log = log
        state = Mutex(State(current: configuration))
    }

    var current: Configuration { state.withLock { $0.current } }

    var entries: [SettingList.Entry] {
        let (current, overrides): (Configuration, [String: String]) = state.withLock { ($0.current, $0.overrides) }
        return Setting.all.map { setting in
            SettingList.Entry(
                name: setting.name,
                value: setting.text(current),
                origin: overrides[setting.name] ?? configured.origins.word(for: setting.name),
                isMutable: RuntimeSetting(rawValue: setting.name) != nil
            )
        }
    }

    /// The context of the system tables, with the rows of `system_views.settings` and `system_views.clients`.
    func systemContext(_ node: Node, _ clients: ServedClients) throws -> SystemContext {
        var context: SystemContext = try SystemContext(configured, node)
        context.settings = { [weak self] in self?.entries.map { ($0.name, $0.value, $0.origin, $0.isMutable) } ?? [] }
        context.clients = { [weak clients] in await clients?.connections() ?? [] }
        return context
    }

    /// Applies the cluster's values now, and whenever they change.
    ///
    /// Call it once the node has its coordinator, if it gets one.
    func follow(_ database: Database) {
        state.withLock { $0.database = database }
        RuntimeSetting.colocation.apply(configured, to: database, log: log)
        database.node.schemaObserver.change { $0 = { [weak self] in self?.refresh() } }
        refresh()
    }

    /// Changes a setting on this node, until it restarts or the cluster's value changes.
    func override(_ setting: RuntimeSetting, _ change: (inout Configuration) -> Void) {
        state.withLock { state in
            change(&state.current)
            state.overrides[setting.rawValue] = "admin"
            if let database = state.database { setting.apply(state.current, to: database, log: log) }
        }
    }

    /// Ends an `override`.
    func removeOverride(of name: String) {
        state.withLock { if $0.overrides[name] == "admin" { adopt(name, &$0) } }
    }

    private func refresh() {
        state.withLock { state in
            // Read under the lock, so that the later of two concurrent changes stays.
            guard let schema = state.database?.node.schema else { return }
            let edits: [SchemaEdit] = schema.settingEdits(from: state.cluster)
            state.cluster = schema.settings
            for case .setting(let name, _) in edits where !Schema.isExpiringMark(name) && !NodeKeys.isEntry(name) {
                adopt(name, &state)
            }
        }
    }

    /// Applies the cluster's value of a setting, or the configured one if it has none.
    private func adopt(_ name: String, _ state: inout State) {
        let value: String? = state.cluster[name]
        guard let runtime = RuntimeSetting(rawValue: name), let setting = Setting.named(name), let database = state.database,
            (try? setting.change(&state.current, value ?? setting.text(configured))) != nil
        else {
            // A later release may have more settings, or wider ranges.
            if let value { log?.warning("This release cannot apply the cluster setting \(name) = \(value); upgrade this node") }
            return
        }
        state.overrides[name] = value == nil ? nil : "cluster"
        runtime.apply(state.current, to: database, log: log)
        log?.info(
            "\(name) is \(setting.text(state.current)), as \(value == nil ? "configured on this node" : "set for the cluster")"
        )
    }
}
