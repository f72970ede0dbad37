// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Model

extension CQLType {
    /// Gives a value from another database the order of a bound value; nil if the type has no sets or maps.
    ///
    /// An invalid value stays as it is, so that whoever validates it next can refuse it.
    package var sorter: (@Sendable (ByteView) -> [UInt8])? {
        guard hasOrderedParts else { return nil }
        return { value in (validate(value) == nil ? try? ordered(value) : nil) ?? value.array }
    }
}
