// SPDX-License-Identifier: Apache-2.0

/// What the help says about an option, a flag or a positional argument.
package struct ArgumentHelp: ExpressibleByStringInterpolation, Sendable {
    enum Visibility: Comparable {
        case shown, hidden, `private`
    }

    /// Only `--help-hidden` lists it.
    package static let hidden: ArgumentHelp = ArgumentHelp(visibility: .hidden)
    /// No help lists it.
    package static let `private`: ArgumentHelp = ArgumentHelp(visibility: .private)

    var text: String = ""
    var valueName: String?
    var visibility: Visibility = .shown

    /// - Parameters:
    ///   - text: the description.
    ///   - valueName: the placeholder in `--data <folder>`. The default is the name of the option or property.
    package init(_ text: String, valueName: String? = nil) {
        self.text = text
        self.valueName = valueName
    }

    package init(stringLiteral text: String) { self.text = text }

    private init(visibility: Visibility) { self.visibility = visibility }
}
