// SPDX-License-Identifier: Apache-2.0

import Glibc

/// The environment variables of this process.
package enum ProcessVariables {
    /// Nil if the variable is not set.
    package static func value(of name: String) -> String? { getenv(name).map { String(cString: $0) } }
}
