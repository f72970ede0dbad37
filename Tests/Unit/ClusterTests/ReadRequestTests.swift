// SPDX-License-Identifier: Apache-2.0

import Bytes
import Cluster
import Model
import Testing

@Suite struct ReadRequestTests {
    private func key(_ last: UInt8) -> [UInt8] { [0, 0, 0, 0, 0, 0, 0, last] }

    @Test(arguments: [[], [7, UInt32.max]]) func anIndexPageCarriesWriteTimes(keys: [UInt32]) throws {
        var request = OrderedReadRequest(storageID: UUID(high: 1, low: 2), index: 1, ranges: [], tokens: [.all])
        request.writeKeys = keys
        for series in [nil, UInt64.max] {
            request.series = series
            let decoded = try OrderedReadRequest(decoding: request.bytes)
            #expect(decoded.writeKeys == keys && decoded.series == series)
        }
        request.snapshot = OrderedReadRequest.Snapshot(id: 7, coordinator: NodeID(UUID(high: 1, low: 2)))
        request.snapshot?.quietTime = 9
        request.snapshot?.keys = [[1], [2, 3]]
        #expect(try OrderedReadRequest(decoding: request.bytes).bytes == request.bytes)
        var answer = OrderedReadAnswer(.interruptedPage)
        answer.rows = [1, 2, 3]
        answer.writeTimes = keys.map { ($0, Int64($0) + 1) }
        let decoded = try OrderedReadAnswer(decoding: answer.bytes)
        #expect(decoded.status == .interruptedPage && decoded.rows == answer.rows)
        #expect(decoded.writeTimes.map { $0.time } == keys.map { Int64($0) + 1 })
    }

    @Test(arguments: [false, true]) func onlyAProjectedRequestForADigestNamesColumns(isProjected: Bool) throws {
        let bounds = KeyBounds(lower: key(5), upper: key(9))
        var request = ReadRequest(storageID: UUID(high: 7, low: 8), bounds: bounds, rowsMax: 9, now: 5, timeout: 1, wantsDigest: true)
        request.isProjected = isProjected
        let column = ColumnSchema(id: 1, name: "p", type: .int, kind: .partitionKey)
        let columns = [column, ColumnSchema(id: 2, name: "v", type: .int, kind: .regular)]
        let table = TableSchema(id: request.storageID, keyspace: "k", name: "t", columns: columns, nextColumnID: 3, options: TableOptions())
        request.omittedColumns = ColumnSet(of: table, except: [column])
        #expect(try ReadRequest(decoding: request.bytes) == (isProjected ? request : request.untrimmed))
    }

    @Test(arguments: [false, true]) func theUsageComesWithDigestsAndData(hasData: Bool) throws {
        let bounds = KeyBounds(lower: key(5), upper: key(9))
        var request = ReadRequest(storageID: UUID(high: 7, low: 8), bounds: bounds, rowsMax: 1, now: 5, timeout: 1)
        request.wantsUsage = true
        #expect(try ReadRequest(decoding: request.bytes) == request)
        var usage = ReadUsage()
        (usage.rowsRead, usage.rowsFiltered, usage.tombstones, usage.blocks) = (4, 3, 2, 1)
        for number: UInt64 in [9, 0, 9, 7, 5, 300, 1, 300, 0] { usage.note(file: number) }
        usage.add(usage)
        #expect(usage.figures.sstables == 6 && usage.figures.rowsRead == 8)
        let data = hasData ? ReadAnswer.Data(horizon: key(6), rowCount: 1, mutation: [1, 2], work: 3) : nil
        let answer = ReadAnswer(digest: .init(high: 1, low: 2), data: data, usage: usage)
        #expect(try ReadAnswer(decoding: answer.bytes) == answer)
    }

    @Test(arguments: [ViewUse.keepIfShort, .keepIfCut, .keep, .read([.init(node: NodeID(UUID(high: 1, low: 2)), id: .max)])])
    func aReadNamesViewsAndItsAnswerHasOne(use: ViewUse) throws {
        var request = ReadRequest(
            storageID: UUID(high: 7, low: 8),
            bounds: KeyBounds(lower: key(5), upper: key(9)),
            rowsMax: 1,
            now: 5,
            timeout: 1
        )
        request.view = use
        #expect(try ReadRequest(decoding: request.bytes) == request)
        var answer = ReadAnswer(digest: .init(high: 1, low: 2), data: nil)
        answer.view = 7
        #expect(try ReadAnswer(decoding: answer.bytes) == answer)
    }

    /// Where it ends the next read begins.
    @Test(arguments: [false, true]) func anAnswerGetsFurtherThanTheBeginningOfItsRun(isReversed: Bool) throws {
        let request = ReadRequest(
            storageID: UUID(high: 7, low: 8),
            bounds: KeyBounds(lower: key(5), upper: key(9)),
            isReversed: isReversed,
            rowsMax: 1,
            now: 5,
            timeout: 1
        )
        let answer = { (end: [UInt8]?) -> ReadAnswer in
            ReadAnswer(digest: .init(high: 1, low: 2), data: .init(horizon: end, rowCount: 0, mutation: []))
        }
        for end in [nil, key(5), key(8)] {
            #expect(try request.answer(decoding: answer(end).bytes) == answer(end))
        }
        let beginning = answer(key(isReversed ? 9 : 4)).bytes
        #expect(throws: MalformedBytes.self) { try request.answer(decoding: beginning) }
    }
}
