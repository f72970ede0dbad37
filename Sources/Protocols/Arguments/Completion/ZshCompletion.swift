// SPDX-License-Identifier: Apache-2.0

/// The script for zsh: one call of `_arguments` for each command.
enum ZshCompletion {
    static func script(program: String, _ commands: [CompletedCommand]) -> String {
        """
        #compdef \(program)

        # Completes the words after the command $1.
        _\(program)_command() {
            local curcontext=$curcontext state state_descr line result=1
            local -a specs subcommands
            local -A opt_args
            case $1 in
        \(commands.map(entry).joined(separator: "\n"))
            *) return 1 ;;
            esac
            (($#subcommands)) && specs+=('(-): :->subcommand' '(-)*:: :->rest')
            _arguments -C -S : $specs && result=0
            case $state in
            subcommand) _describe subcommand subcommands && result=0 ;;
            rest) _\(program)_command "$1 $words[1]" && result=0 ;;
            esac
            return result
        }

        _\(program)() { _\(program)_command \(program) }

        # The file is either loaded from fpath at the first completion, or sourced.
        if [[ $zsh_eval_context[-1] == loadautofunc ]]; then _\(program); else compdef _\(program) \(program); fi
        """
    }

    private static func entry(for command: CompletedCommand) -> String {
        let positionals = command.positionals.map { ($0.rule.isRepeated ? "*" : "") + value(of: $0) }
        let subcommands = command.path.children.map { "\($0.command.commandName):\($0.configuration.abstract)" }
        return """
                \(command.spellings.map { $0.shellQuoted }.joined(separator: " | ")))
                    specs=(\(lines(command.options.flatMap(specs) + positionals)))
                    subcommands=(\(lines(subcommands))) ;;
            """
    }

    private static func specs(of option: Parameter) -> [String] {
        let repetition = option.rule.isRepeated ? "*" : "(\(option.allNames.joined(separator: " ")))"
        let description = "[\(option.help.text.escaping("[]:"))]"
        return option.allNames.map { repetition + $0 + description + (option.kind == .flag ? "" : value(of: option)) }
    }

    private static func value(of parameter: Parameter) -> String {
        let files = parameter.completion == .directory ? "_files -/" : "_files"
        let action = parameter.rule.choices.isEmpty ? files : "(\(parameter.rule.choices.joined(separator: " ")))"
        return ":\(parameter.valueName.escaping(":")):\(action)"
    }

    private static func lines(_ words: [String]) -> String { words.map { "\n            " + $0.shellQuoted }.joined() }
}
