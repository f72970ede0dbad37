// SPDX-License-Identifier: Apache-2.0

package import Bytes
import Synchronization

/// Consumes the rows of a scan in place, on the executor of the shard that reads them.
package protocol RowSink: AnyObject, Sendable {
    /// Gets each live row once, in order. The views are valid during the call only.
    ///
    /// - Returns: false to end the page after this row. The rest of a page that came from replicas follows anyway.
    func take(key: ByteView, fragment: ByteView) -> Bool
}

/// A sink that a replica runs for one page of another node's scan.
package protocol ScanProgram: RowSink {
    /// What the rows came to; nil after an error, which the coordinator then meets by reading the rows itself.
    func finish() -> [UInt8]?
}

/// Turns `ScanRequest.program` into a sink.
///
/// The query language registers that, since a node cannot read its programs.
package final class ScanPrograms: Sendable {
    /// Gives nil for a program that it does not understand.
    package typealias Loader = @Sendable (_ program: [UInt8]) -> (any ScanProgram)?

    /// A bare closure in a mutex is wrapped once more at each access, until calling it overflows the stack.
    private struct Registration {
        let load: Loader
    }

    private let registration: Mutex<Registration?> = Mutex(nil)

    package func register(_ loader: @escaping Loader) { registration.withLock { $0 = Registration(load: loader) } }

    func load(_ program: [UInt8]) -> (any ScanProgram)? { registration.withLock { $0 }?.load(program) }
}
