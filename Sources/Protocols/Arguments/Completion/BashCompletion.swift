// SPDX-License-Identifier: Apache-2.0

/// The script for bash: a table of the commands, and a function that follows the typed words through it.
enum BashCompletion {
    static func script(program: String, _ commands: [CompletedCommand]) -> String {
        """
        # Completions of \(program) for bash.

        # Describes the command $1, or fails if there is none. `values` has the choices of each option with a value
        # and of each position, where / stands for folders.
        _\(program)_describe() {
            case $1 in
        \(commands.map(entry).joined(separator: "\n"))
            *) return 1 ;;
            esac
        }

        _\(program)() {
            local command=\(program) current=$2 position=0 options option='' ended='' joined='' word choices
            local -A values
            _\(program)_describe "$command"
            for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
                # Bash splits --name=value and host:port into three words each.
                if [[ $word == [=:] ]]; then
                    joined=yes
                elif [[ $option || $joined ]]; then
                    option='' joined=''
                elif [[ ! $ended && $word == -- ]]; then
                    ended=yes
                elif [[ ! $ended && $word == -?* ]]; then
                    option=${values[$word]+$word}
                elif ((position == 0)) && _\(program)_describe "$command $word"; then
                    command+=" $word"
                else
                    position=$((position + 1))
                fi
            done
            choices=${values[${option:-$position}]-}
            if [[ ! $option && ! $ended && $current == -* ]]; then choices=$options; fi
            case $choices in
            '') COMPREPLY=() && compopt -o default 2>/dev/null ;;
            /) COMPREPLY=() && compopt -o dirnames 2>/dev/null ;;
            *) mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$current") ;;
            esac
        }

        complete -F _\(program) \(program)
        """
    }

    private static func entry(for command: CompletedCommand) -> String {
        let subcommands = command.path.children.map { $0.command.commandName }
        let positions = subcommands.isEmpty ? command.positionals.map(choices) : [list(subcommands)]
        let options = command.options.filter { $0.kind != .flag }.flatMap { option in
            option.names.map { "[\($0)]=\(choices(of: option))" }
        }
        let values = positions.enumerated().map { "[\($0)]=\($1)" } + options
        return """
                \(command.spellings.map { $0.shellQuoted }.joined(separator: " | ")))
                    options=\(list(command.options.flatMap { $0.allNames }))
                    values=(\(values.joined(separator: " "))) ;;
            """
    }

    private static func choices(of parameter: Parameter) -> String {
        parameter.completion == .directory ? "/" : list(parameter.rule.choices)
    }

    private static func list(_ words: [String]) -> String { words.joined(separator: " ").shellQuoted }
}
