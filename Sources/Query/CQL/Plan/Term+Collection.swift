// SPDX-License-Identifier: Apache-2.0

extension Term {
    /// Whether it is written as something else than a map; `{}` is one too.
    var isNeverMap: Bool {
        switch form {
        case .literal, .list: true
        case .set(let elements): !elements.isEmpty
        default: false
        }
    }

    /// Whether it is written as something else than a set.
    var isNeverSet: Bool {
        switch form {
        case .literal, .list, .map: true
        default: false
        }
    }
}
