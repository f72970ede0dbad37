// SPDX-License-Identifier: Apache-2.0

/// The script for fish: a rule for each option, subcommand and position, under the condition that the cursor is in its command.
enum FishCompletion {
    static func script(program: String, _ commands: [CompletedCommand]) -> String {
        """
        # Completions of \(program) for fish.

        # Prints a command's name and its options with a value, or fails if there is no such command.
        function __\(program)_describe -a path
            switch $path
        \(commands.map(entry).joined(separator: "\n"))
                case '*'
                    return 1
            end
        end

        # Whether the cursor is in this command, and at this positional argument if one is given.
        function __\(program)_in -a wanted wanted_position
            set -l current (__\(program)_describe \(program))
            set -l position 0
            set -l option
            for word in (commandline -opc)[2..-1]
                if test -n "$option"
                    set option
                else if string match -qr -- '^-.' $word
                    contains -- $word $current; and set option $word
                else if test $position = 0; and set -l child (__\(program)_describe "$current[1] $word")
                    set current $child
                else
                    set position (math $position + 1)
                end
            end
            test $current[1] = $wanted; and contains -- "$wanted_position" '' $position
        end

        \(commands.flatMap { rules(for: $0, program: program) }.joined(separator: "\n"))
        """
    }

    private static func entry(for command: CompletedCommand) -> String {
        """
                case \(command.spellings.map(quoted).joined(separator: " "))
                    printf '%s\\n' \(([quoted(command.path.text)] + command.namesWithValue).joined(separator: " "))
        """
    }

    private static func rules(for command: CompletedCommand, program: String) -> [String] {
        func rule(_ offer: String, _ description: String, at position: Int? = nil) -> String {
            let condition = "__\(program)_in \"\(command.path.text)\"" + (position.map { " \($0)" } ?? "")
            return "complete -c \(program) -n \(quoted(condition)) \(offer) -d \(quoted(description))"
        }
        var rules = command.path.children.map { rule("-f -a \($0.command.commandName)", $0.configuration.abstract, at: 0) }
        for (position, parameter) in command.positionals.enumerated() {
            if let values = values(of: parameter) { rules.append(rule(values, parameter.help.text, at: position)) }
        }
        for option in command.options {
            let names = option.allNames.map {
                ($0.hasPrefix("--") ? "-l " : $0.isShortName ? "-s " : "-o ") + $0.drop { $0 == "-" }
            }
            let value = option.kind == .flag ? [] : ["-r", values(of: option) ?? "-F"]
            rules.append(rule((names + value).joined(separator: " "), option.help.text))
        }
        return rules
    }

    /// Nil leaves it to fish, which offers files.
    private static func values(of parameter: Parameter) -> String? {
        if parameter.completion == .directory { return "-f -a '(__fish_complete_directories)'" }
        return parameter.rule.choices.isEmpty ? nil : "-f -a \(quoted(parameter.rule.choices.joined(separator: " ")))"
    }

    private static func quoted(_ text: String) -> String { "'\(text.escaping("'"))'" }
}
