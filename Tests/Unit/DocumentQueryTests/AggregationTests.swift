// SPDX-License-Identifier: Apache-2.0

import BSON
import Environment
import Foundation
import Model
import Testing

@testable import DocumentQuery

/// The tables have pairs of lines: JSON with single quotes, and MongoDB's answer.
@Suite struct AggregationTests {
    private static let sample =
        "{'_id':1,'n':7,'s':'né,b','a':[3,1,2],'d':[{'x':1,'y':2},5,{'y':3}],'t':{'$date':'2021-03-13T12:30:00Z'}}"
    private static let orders = "[{'_id':1,'k':'a','v':4,'r':[2,3]},{'_id':2,'k':'b','v':1.5,'r':3},{'_id':3,'k':'a'}]"

    private static let expressions = """
        '$d.y'
            [2,3]
        ['$nothing','$a.0']
            [null,[]]
        {'$add':[2147483647,'$n']}
            2147483654
        {'$add':['$t','$t']}
            error 16612
        {'$divide':['$n',0]}
            error 2
        {'$round':[2.675,2]}
            2.67
        {'$lt':['$nothing',null]}
            true
        {'$cond':[{'$isArray':'$s'},{'$size':'$s'},0]}
            0
        {'$substrCP':['$s',1,2]}
            'é,'
        {'$substrBytes':['$s',0,2]}
            error 28657
        {'$substrBytes':['$s',3,9223372036854775807]}
            ',b'
        {'$substr':['$s',9223372036854775807,9223372036854775807]}
            ''
        {'$substrCP':['$s',2,2147483647]}
            ',b'
        {'$slice':['$a',-2147483648,2147483647]}
            [3,1,2]
        {'$lastN':{'input':'$a','n':9223372036854775807}}
            [3,1,2]
        {'$split':['aabaaab','aab']}
            ['','a','']
        {'$regexFind':{'input':'$s','regex':',(x)?'}}
            {'match':',','idx':2,'captures':[null]}
        {'$map':{'input':'$a','as':'x','in':{'$let':{'vars':{'y':'$n'},'in':{'$add':['$$x','$$y']}}}}}
            [10,8,9]
        {'$reduce':{'input':'$a','initialValue':[],'in':{'$concatArrays':[['$$this'],'$$value']}}}
            [2,1,3]
        '$$nobody'
            error 17276
        {'$setDifference':[[1,1.0,4,4],'$a']}
            [4]
        {'$convert':{'input':'ff','to':{'type':'binData','subtype':2},'format':'hex'}}
            {'$binary':{'base64':'/w==','subType':'02'}}
        {'$convert':{'input':'$s','to':'int','onError':-1}}
            -1
        {'$dateToString':{'date':'$t','format':'%G-W%V-%u %H:%M %z','timezone':'Asia/Kolkata'}}
            '2021-W10-6 18:00 +0530'
        {'$dateAdd':{'startDate':'$t','unit':'day','amount':1,'timezone':'America/New_York'}}
            {'$date':'2021-03-14T11:30:00Z'}
        {'$hour':{'date':{'$toDate':'2200-01-01'},'timezone':'Australia/Sydney'}}
            11
        {'$dateTrunc':{'date':'$t','unit':'week','binSize':2,'startOfWeek':'mon'}}
            {'$date':'2021-03-01T00:00:00Z'}
        {'$toDate':'2 January 2020 10:00 PM EST'}
            {'$date':'2020-01-03T03:00:00Z'}
        {'$toDate':'2019-02-29'}
            error 241
        """

    private static let projections = """
        {'n':1,'d.y':1}
            {'_id':1,'n':7,'d':[{'y':2},{'y':3}]}
        {'_id':0,'d.y':0,'t':0,'s':0}
            {'n':7,'a':[3,1,2],'d':[{'x':1},5,{}]}
        {'k':'$n','s':1,'d.z':'$n'}
            {'_id':1,'s':'né,b','d':[{'z':7},{'z':7},{'z':7}],'k':7}
        {'a':{'$slice':-2},'n':1}
            {'_id':1,'n':7,'a':[1,2]}
        {'d':{'$elemMatch':{'y':3}},'t':0,'a':0}
            {'_id':1,'n':7,'s':'né,b','d':[{'y':3}]}
        {'a.$':1}
            {'_id':1,'a':[1]}
        {'n':1,'s':0}
            error 31254
        {'d':1,'d.x':1}
            error 31249
        """

    private static let pipelines = """
        [{'$group':{'_id':'$k','t':{'$sum':'$v'},'l':{'$push':'$v'}}},{'$sort':{'_id':-1}}]
            [{'_id':'b','t':1.5,'l':[1.5]},{'_id':'a','t':4,'l':[4]}]
        [{'$sort':{'v':-1}},{'$skip':1},{'$project':{'k':1}},{'$limit':1}]
            [{'_id':2,'k':'b'}]
        [{'$unwind':{'path':'$r','includeArrayIndex':'i'}},{'$match':{'r':3,'k':'a'}},{'$unset':'v'}]
            [{'_id':1,'k':'a','r':3,'i':1}]
        [{'$facet':{'n':[{'$count':'n'}],'one':[{'$limit':1},{'$project':{'_id':1}}],'k':[{'$sortByCount':'$k'}]}}]
            [{'n':[{'n':3}],'one':[{'_id':1}],'k':[{'_id':'a','count':2},{'_id':'b','count':1}]}]
        [{'$lookup':{'from':'o','localField':'r','foreignField':'_id','as':'j'}},{'$project':{'j':'$j._id'}}]
            [{'_id':1,'j':[2,3]},{'_id':2,'j':[3]},{'_id':3,'j':[]}]
        [{'$lookup':{'from':'o','let':{'v':'$v'},'pipeline':[{'$match':{'$expr':{'$eq':['$v','$$v']}}}],'as':'j'}},{'$project':{'j':'$j._id'}}]
            [{'_id':1,'j':[1]},{'_id':2,'j':[2]},{'_id':3,'j':[3]}]
        [{'$bucket':{'groupBy':'$v','boundaries':[0,2,5],'default':'other'}}]
            [{'_id':0,'count':1},{'_id':2,'count':1},{'_id':'other','count':1}]
        [{'$bucketAuto':{'groupBy':'$_id','buckets':2}}]
            [{'_id':{'min':1,'max':3},'count':2},{'_id':{'min':3,'max':3},'count':1}]
        [{'$setWindowFields':{'sortBy':{'_id':1},'output':{'t':{'$sum':'$v','window':{'documents':[-1,0]}}}}},{'$project':{'t':1}}]
            [{'_id':1,'t':4},{'_id':2,'t':5.5},{'_id':3,'t':1.5}]
        [{'$unionWith':'o'},{'$count':'n'}]
            [{'n':6}]
        [{'$limit':0}]
            error 15958
        [{'$out':'x'},{'$limit':1}]
            error 40601
        """

    /// One collection, which gives one document a batch and counts its queries.
    private final class Store: CollectionAccess, @unchecked Sendable {  // One test uses it, from one task.
        let (database, host) = ("test", "test")
        let documents: [Document]
        var queryCount = 0

        init(_ documents: [Document]) { self.documents = documents }

        func find(in collection: String, filter: Filter) throws(DocumentError) -> any DocumentStream {
            queryCount += 1
            return Trickle(try withDocumentError { try documents.filter(filter.matches) })
        }

        func run(_ command: Document, in database: String) throws(DocumentError) -> Document {
            throw DocumentError(.commandNotFound, "no commands here")
        }

        func reserveTemporaryName() -> String { "tmp" }

        func release(temporaryName: String) {}

        func publish(_: OutputResult) {}

        func searchSource(named _: String, in _: String) -> (any SearchSource)? { nil }
        func findNearest(_: VectorSearchStage, in _: String) -> any DocumentStream { ArrayStream([]) }

        func indexStatistics(of collection: String) -> [Document] { [] }

        func latencyStatistics(of _: String) -> Document { Document() }
    }

    private final class Trickle: DocumentStream {
        private var rest: ArraySlice<Document>

        init(_ documents: [Document]) { rest = documents[...] }

        func next(wanted: Int) -> [Document]? { rest.popFirst().map { [$0] } }
    }

    private var context: QueryContext { QueryContext() }

    init() { TimeZoneNames.shared.useSystemFiles() }

    private func parse(_ text: some StringProtocol) throws -> Value {
        try ExtendedJSON.parse(String(text).replacing("'", with: "\""))
    }

    private func pipeline(_ text: String, _ context: QueryContext = QueryContext()) throws -> Pipeline {
        try Pipeline(stages: parse(text).asArray ?? [], context: context)
    }

    private func outcome(_ body: () async throws -> Value?) async -> String {
        do {
            return try await body().map { ExtendedJSON.text($0).replacing("\"", with: "'") } ?? "missing"
        } catch {
            return "error \(DocumentError(wrapping: error).code.number)"
        }
    }

    private func check(_ table: String, _ run: (Value) async throws -> Value?) async {
        let lines = table.split(separator: "\n")
        for index in stride(from: 0, to: lines.count, by: 2) {
            let result = await outcome { try await run(parse(lines[index])) }
            #expect("    " + result == lines[index + 1], "\(lines[index])")
        }
    }

    @Test func expressionsGiveMongoDBsAnswers() async throws {
        let document = try parse(Self.sample).asDocument ?? Document()
        await check(Self.expressions) { try DocumentQuery.Expression($0, context: context).evaluate(document) }
    }

    @Test func projectionsGiveMongoDBsAnswers() async throws {
        let (document, filter) = try (parse(Self.sample).asDocument ?? Document(), Filter(["a": ["$lt": 3]], context: context))
        await check(Self.projections) {
            .document(try Projection(find: $0.asDocument ?? Document(), filter: filter, context: context).apply(to: document))
        }
    }

    @Test func pipelinesGiveMongoDBsAnswers() async throws {
        let store = Store(try parse(Self.orders).asArray?.compactMap(\.asDocument) ?? [])
        await check(Self.pipelines) { stages in
            let stream = try await Pipeline(stages: stages.asArray ?? [], context: context).stream(in: "o", access: store)
            return .array(try await stream.collect().map(Value.document))
        }
    }

    @Test func aFilterAfterAJoinAndALimitAfterAProjectionReachTheQuery() throws {
        let join = "{'$lookup':{'from':'o','localField':'a','foreignField':'b','as':'j'}},{'$unwind':'$j'}"
        let filter = try pipeline("[\(join),{'$match':{'j.x':1,'k':2}}]").leading.filter
        #expect(filter?.paths == ["k"])
        #expect(try pipeline("[{'$sort':{'k':1}},{'$project':{'k':1}},{'$skip':2},{'$limit':3}]").leading.limit == 3)
    }

    @Test func aJoinQueriesOnceForManyDocuments() async throws {
        let store = Store((0..<500).map { ["_id": .integer($0)] })
        let stages = try pipeline(
            "[{'$lookup':{'from':'o','let':{'k':'$_id'},'pipeline':[{'$match':{'$expr':{'$eq':['$_id','$$k']}}}],'as':'j'}}]"
        )
        let results = try await stages.stream(over: ArrayStream(store.documents), access: store).collect()
        #expect(results.map { $0["j"] } == store.documents.map { [.document($0)] })
        #expect(store.queryCount == 1)
    }

    @Test func blockingStagesStayWithinTheMemoryLimit() async throws {
        let store = Store((0..<2000).map { ["_id": .integer($0)] })
        var context = context
        context.memoryMax = 10_000
        let table = """
            [{'$sort':{'_id':-1}}]
                error 292
            [{'$group':{'_id':1,'l':{'$push':'$_id'}}}]
                error 292
            [{'$sort':{'_id':-1}},{'$limit':1}]
                {'_id':1999}
            [{'$facet':{'a':[{'$count':'n'}],'b':[{'$skip':1999}]}}]
                {'a':[{'n':2000}],'b':[{'_id':1999}]}
            """
        await check(table) { stages in
            let stream = try await Pipeline(stages: stages.asArray ?? [], context: context).stream(in: "o", access: store)
            return try await stream.collect().first.map(Value.document)
        }
    }

    @Test func valuesThatGrowWithoutEndAreRefused() async {
        let table = """
            ['$$value']
                error 15
            {'a':'$$value'}
                error 15
            {'$concat':['$$value','$$value']}
                error 16493
            """
        await check(table) { step in
            let loop: Value = ["$reduce": ["input": ["$range": [0, 1000]], "initialValue": "x", "in": step]]
            return try DocumentQuery.Expression(loop, context: context).evaluate(Document())
        }
    }

    @Test func damagedDatesAndZoneFilesAreRefusedOrRead() throws {
        let file = try #require(FileManager.default.contents(atPath: "/usr/share/zoneinfo/Europe/Oslo").map(Array.init))
        let text = Array("Thu, 02 Jan 2020 03:04:05.678 PM GMT+01:30".utf8)
        var state: UInt64 = 1
        func damaged(_ bytes: [UInt8]) -> [UInt8] {
            state = state &* 6_364_136_223_846_793_005 &+ 1
            var bytes = bytes
            bytes[Int(state >> 40) % bytes.count] = UInt8(truncatingIfNeeded: state >> 20)
            return state >> 62 == 0 ? Array(bytes.prefix(Int(state >> 30) % bytes.count)) : bytes
        }
        var refused = 0
        for _ in 0..<500 {
            let zone = ZoneRules(file: damaged(file)).map(DocumentQuery.TimeZone.init(rules:))
            let time = try? DateParser.time(of: String(decoding: damaged(text), as: UTF8.self), format: nil, in: .utc)
            if zone == nil || time == nil { refused += 1 }
            #expect((1...12).contains(zone?.local(time ?? .max).month ?? 1))
        }
        #expect((1..<500).contains(refused))
    }
}
