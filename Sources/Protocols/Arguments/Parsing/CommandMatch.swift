// SPDX-License-Identifier: Apache-2.0

/// One command of the path, and the words that belong to it.
struct CommandMatch {
    /// A word for a parameter, and the name under which it was given.
    private struct Assignment {
        let parameter: Parameter
        var name: String?
        let word: String
        /// Whether it was given as `--name= word`.
        var isDetached: Bool = false
    }

    let path: CommandPath
    private let command: any ParsableCommand
    private let signature: Signature
    private var assignments: [Assignment] = []

    init(_ path: CommandPath) {
        self.path = path
        command = path.command.init()
        signature = Signature(of: command)
    }

    /// Removes this command's options and their values from `words`, wherever they stand.
    mutating func takeOptions(from words: inout [Word]) throws(Mistake) {
        var options: [String: Parameter] = [:]
        for parameter in signature.parameters {
            for name in parameter.allNames { options[name] = parameter }
        }
        var unread = words[...]
        var others: [Word] = []
        while let word = unread.popFirst() {
            let letters = word.text == "-help" || options[word.optionName ?? ""] != nil ? [] : word.letters.map { $0.text }
            let isCluster = letters.contains { options[$0] != nil }
            // A mistyped word such as `-header` stays whole, so that its first letter does not ask for help.
            let isMistyped = letters.contains("-h") && letters.contains { $0 != "-h" && options[$0] == nil }
            for part in isCluster ? word.letters : [word] {
                guard case .option(let name, let attached) = part.form, let option = options[name] else {
                    others.append(isMistyped ? word : part)
                    continue
                }
                do {
                    let value = try Self.value(of: option, named: name, attached: attached, from: &unread)
                    assignments.append(Assignment(parameter: option, name: name, word: value, isDetached: part.endsAtEquals))
                } catch {
                    throw isCluster ? error.within(word.text, among: signature.parameters) : error
                }
            }
        }
        words = others
    }

    private static func value(
        of option: Parameter,
        named name: String,
        attached: String?,
        from unread: inout ArraySlice<Word>
    ) throws(Mistake) -> String {
        guard case .option(let parsing) = option.kind else {
            if let attached { throw .valueForFlag(name, value: attached) }
            return name
        }
        if let attached { return attached }
        guard let next = unread.popFirst(), next.form == .value || parsing == .unconditional else {
            throw .missingValue(of: option, named: name)
        }
        return next.text
    }

    var hasPositionals: Bool { signature.parameters.contains { $0.kind == .positional } }

    func hasOption(named name: String) -> Bool { signature.parameters.contains { $0.names.contains(name) } }

    /// Warns of `--tag= shop` where `shop` may as well be a positional argument, as after `--tag=$UNSET`.
    ///
    /// An option that cannot be empty, such as a number, has no other valid reading. The word is left out, since it may be a password.
    func warningsOfDetachedValues() -> [String] {
        assignments.filter { $0.isDetached && $0.parameter.kind != .flag }.compactMap { assignment in
            guard let name = assignment.name, (try? assignment.parameter.rule.store("")) != nil else { return nil }
            return
                "'\(name)=' takes the next word as its value. Write '\(name)=VALUE' without a space, or \(name) '' for an empty value."
        }
    }

    /// Gives values to the positional arguments, and returns those that are left.
    mutating func takePositionals(from values: [String]) -> [String] {
        var unread = values[...]
        for parameter in signature.parameters where parameter.kind == .positional {
            let taken = parameter.rule.isRepeated ? unread : unread.prefix(1)
            assignments += taken.map { Assignment(parameter: parameter, word: $0) }
            unread = unread.dropFirst(taken.count)
        }
        return Array(unread)
    }

    /// Converts the words, and stores them in the command.
    func storeValues() throws(Mistake) {
        for assignment in assignments {
            do {
                try assignment.parameter.rule.store(assignment.word)
            } catch {
                throw Mistake.invalidValue(assignment.word, of: assignment.parameter, named: assignment.name, cause: error)
            }
        }
    }

    /// Checks that nothing is missing, and validates the option groups and then the command.
    func validate(after validated: inout ValidatedArguments) throws -> any ParsableCommand {
        for step in signature.steps {
            switch step {
            case .require(let parameter):
                guard assignments.contains(where: { $0.parameter.label == parameter.label }) else {
                    throw Mistake.missing(parameter)
                }
            case .resolve(let resolve):
                try resolve(&validated)
            }
        }
        var command = command
        try command.validate()
        validated.append(command)
        return command
    }
}
