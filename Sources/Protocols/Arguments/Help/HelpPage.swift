// SPDX-License-Identifier: Apache-2.0

/// The text of `--help`. The checks of earlier releases parse it, so its layout must stay.
struct HelpPage {
    /// A usage line with more entries than this says `[<options>]` instead.
    private static let usageEntriesMax: Int = 12

    private let path: CommandPath
    private let parameters: [Parameter]
    private let layout: TextLayout

    init(_ path: CommandPath, showing visibility: ArgumentHelp.Visibility = .shown, layout: TextLayout = .terminal) {
        self.path = path
        self.layout = layout
        parameters = path.parameters.filter { $0.help.visibility <= visibility }
    }

    var text: String {
        let configuration = path.configuration
        let overview = [configuration.abstract, configuration.discussion].filter { !$0.isEmpty }.joined(separator: "\n\n")
        let head = overview.isEmpty ? "" : layout.wrapped("OVERVIEW: " + overview) + "\n\n"
        let sections = (parameterSections + subcommandSections).filter { !$0.rows.isEmpty }
        let body = sections.map { "\n\($0.heading.uppercased()):\n" + $0.rows.joined() }.joined()
        return head + "USAGE: \(usage)\n" + body + footer
    }

    /// What follows `Usage: `.
    var usage: String {
        if let usage = path.configuration.usage { return usage.split(separator: "\n").joined(separator: "\n       ") }
        var entries = parameters.flatMap(Self.usageEntries)
        if entries.count > Self.usageEntriesMax {
            let essential = parameters.filter { $0.kind == .positional || $0.rule.isRequired }
            entries = [essential.isEmpty ? "<options>" : "[<options>]"] + essential.flatMap(Self.usageEntries)
        }
        return (path.names + entries + (path.children.isEmpty ? [] : ["<subcommand>"])).joined(separator: " ")
    }

    private static func usageEntries(of parameter: Parameter) -> [String] {
        let forms = [parameter.usage] + parameter.negatedNames.prefix(1)
        return parameter.rule.isRequired ? forms : forms.map { "[\($0)]" }
    }

    private var parameterSections: [(heading: String, rows: [String])] {
        let all = parameters + path.standardFlags
        var titles: [String] = []
        for title in all.compactMap({ $0.title }) where !titles.contains(title) { titles.append(title) }
        return (["Arguments"] + titles + ["Options"]).map { heading in
            let members = all.filter { heading == $0.title ?? ($0.kind == .positional ? "Arguments" : "Options") }
            return (heading, members.map { layout.row($0.label, Self.description(of: $0)) })
        }
    }

    private static func description(of parameter: Parameter) -> String {
        var notes: [String] = []
        if !parameter.rule.choices.isEmpty { notes.append("values: " + parameter.rule.choices.joined(separator: ", ")) }
        if !parameter.rule.defaultText.isEmpty { notes.append("default: " + parameter.rule.defaultText) }
        return parameter.help.text + (notes.isEmpty ? "" : " (\(notes.joined(separator: "; ")))")
    }

    private var subcommandSections: [(heading: String, rows: [String])] {
        path.configuration.groups.map { group in
            let rows = group.subcommands.map {
                layout.row(([$0.commandName] + $0.configuration.aliases).joined(separator: ", "), $0.configuration.abstract)
            }
            return (group.name.isEmpty ? "Subcommands" : group.name + " subcommands", rows)
        }
    }

    private var footer: String {
        guard !path.children.isEmpty else { return "" }
        var words = path.names
        words.insert(HelpCommand.commandName, at: 1)
        return "\n  See '\(words.joined(separator: " ")) <subcommand>' for detailed help."
    }
}
