// SPDX-License-Identifier: Apache-2.0

package import Bytes
package import Storage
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
    /// About how many bytes it has copied so far.
    var outputSize: Int { get }

    /// What the rows came to; nil after an error, which the coordinator then meets by reading the rows itself.
    func finish() -> [UInt8]?

    /// Prepares to take more rows of the same page in a later turn of the shard; false if the page must end now.
    func beginTurn() -> Bool

    /// Prepares for rows of the same page that may precede those so far, since they are another shard's. It uses up no turn.
    ///
    /// - Returns: whether it has room for more.
    func resume() -> Bool

    /// Whether a page that would end within a partition should take the rest of that partition too.
    var finishesPartition: Bool { get }

    /// How much of its own memory it has used, from 0 to 1.
    var load: Double { get }
}

extension ScanProgram {
    package func beginTurn() -> Bool { false }
    package var finishesPartition: Bool { false }
    package var load: Double { 0 }
}

/// What a replica applies to a page of an index, as in `OrderedScan`. It may leave out only rows that the coordinator would.
package struct IndexProgram: Sendable {
    /// Makes the program for one turn of one shard.
    package typealias FoldMaker = @Sendable () -> any ScanProgram

    package var makeFold: FoldMaker?
    package var predicate: OrderedScan.Predicate?
    package var projection: OrderedScan.Projection?
    package var termTest: TermTest?
    package var grouping: OrderedScan.Grouping?

    package init() {}
}

/// Turns `FoldQuery.program` into a sink, and `OrderedScan.program` into its tests.
///
/// The query languages register that, since a node cannot read their programs.
package final class ScanPrograms: Sendable {
    /// Gives nil for a program that it does not understand.
    package typealias Loader = @Sendable (_ program: [UInt8]) -> (any ScanProgram)?
    package typealias IndexLoader = @Sendable (_ program: [UInt8], _ isReversed: Bool) -> IndexProgram?

    /// A bare closure in a mutex is wrapped once more at each access, until calling it overflows the stack.
    private struct Registration {
        let load: Loader
    }

    private struct IndexRegistration {
        let load: IndexLoader
    }

    private let registrations: Mutex<[Registration]> = Mutex([])
    private let indexRegistration: Mutex<IndexRegistration?> = Mutex(nil)
    private let summarizerFactory: Mutex<SummarizerFactory?> = Mutex(nil)

    var summarizers: SummarizerFactory? { summarizerFactory.withLock { $0 } }

    package func register(summarizers: SummarizerFactory) { summarizerFactory.withLock { $0 = summarizers } }

    package func register(_ loader: @escaping Loader) { registrations.withLock { $0.append(Registration(load: loader)) } }

    package func registerForIndexes(_ loader: @escaping IndexLoader) {
        indexRegistration.withLock { $0 = IndexRegistration(load: loader) }
    }

    func load(_ program: [UInt8]) -> (any ScanProgram)? {
        for registration in registrations.withLock({ $0 }) { if let sink = registration.load(program) { return sink } }
        return nil
    }

    func loadForIndex(_ program: [UInt8], isReversed: Bool) -> IndexProgram? {
        program.isEmpty ? nil : indexRegistration.withLock { $0 }?.load(program, isReversed)
    }
}
