// SPDX-License-Identifier: Apache-2.0

internal import Environment

/// Works on single rows within `--in-flight` and `--rate`.
struct RowPace {
    private let options: ImportOptions
    private let environment: Environment

    init(_ options: ImportOptions, _ environment: Environment) { (self.options, self.environment) = (options, environment) }

    /// Returns the results in the order of the rows.
    func map<Row: Sendable, Result: Sendable>(
        _ rows: [Row],
        _ work: @escaping @Sendable (Row) async throws -> Result
    ) async throws -> [Result] {
        var limiter = RateLimiter(rowsPerSecond: options.writes.rate, environment: environment)
        return try await withThrowingTaskGroup(of: (index: Int, result: Result).self) { group in
            var results: [(index: Int, result: Result)] = []
            for (index, row) in rows.enumerated() {
                if index >= options.batchesInFlight, let done = try await group.next() { results.append(done) }
                group.addTask { (index, try await work(row)) }
                await limiter.wait(for: 1)
            }
            while let done = try await group.next() { results.append(done) }
            return results.sorted { $0.index < $1.index }.map(\.result)
        }
    }
}
