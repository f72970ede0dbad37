// SPDX-License-Identifier: Apache-2.0

package import BSON

/// Gives the values of `$currentDate`, and those that replace `Timestamp(0, 0)`, when a document is written.
///
/// `previous` is the value that the field has before the write.
package protocol UpdateClock: AnyObject, Sendable {
    func date(after previous: Value?) -> Value
    /// Each call gives another one.
    func timestamp(after previous: Value?) -> Value
}
