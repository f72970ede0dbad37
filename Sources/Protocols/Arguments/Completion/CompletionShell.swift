// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// A shell for which `--generate-completion-script` writes a script.
enum CompletionShell: String, CaseIterable {
    case zsh, bash, fish

    /// Without a name it is the user's shell.
    init(named name: String?) throws(Mistake) {
        let own = ProcessVariables.value(of: "SHELL")?.split(separator: "/").last.map { String($0) }
        guard let shell = CompletionShell(rawValue: name ?? own ?? "") else {
            let problem = name.map { "Can't generate completion scripts for '\($0)'." } ?? "Can't autodetect a supported shell."
            let shells = Self.allCases.map { $0.rawValue }.joined(separator: " ")
            throw Mistake(message: "\(problem)\nPlease use --generate-completion-script=<shell> with one of:\n    \(shells)")
        }
        self = shell
    }

    func script(for root: CommandPath) -> String {
        let commands = CompletedCommand.all(from: root)
        return switch self {
        case .zsh: ZshCompletion.script(program: root.text, commands)
        case .bash: BashCompletion.script(program: root.text, commands)
        case .fish: FishCompletion.script(program: root.text, commands)
        }
    }
}
