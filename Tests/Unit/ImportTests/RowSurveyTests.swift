// SPDX-License-Identifier: Apache-2.0

import Arguments
import Environment
import Testing

@testable import Import

/// Totals, units, repeated headers and notes are left out or refused, and records never are.
@Suite struct RowSurveyTests {
    /// The lines that are neither read nor rejected, of a file that has `|` for its line ends.
    private func omitted(_ text: String, _ arguments: String...) throws -> [Int] {
        let fixture = Fixture()
        let lines = text.split(separator: "|", omittingEmptySubsequences: false)
        try fixture.write("a.csv", lines.joined(separator: "\n") + "\n")
        let job = fixture.job(try ImportCommand.parse(arguments + ["--header", "k.t", "a.csv"]).options(), nil)
        let reader = try InputFinder(job, table: nil).files()[0].records(job.environment)
        var missing = Set(lines.indices.dropFirst().filter { lines[$0].contains { $0 != "," } }.map { $0 + 1 })
        while try reader.next() != .end { missing.subtract(reader.recordLine..<reader.line) }
        #expect(reader.takeRemarks(path: "a.csv", isAtEnd: true).contains { $0.contains("left out") } == !missing.isEmpty)
        return missing.sorted()
    }

    private static let certain: [(text: String, lines: [Int])] = [
        ("id,item,n|1,pen,9|2,ink,10|3,pad,100|Total,,119", [5]), ("id,item,n|1,pen,9|2,ink,10|3,pad,100|,,119", [5]),
        ("id,item,n|1,pen,9|2,ink,10|Kokku,,19", [4]), ("item,n|pen,9|ink,10|ИТОГО:,19", [4]),
        ("item;n|pen;1.250|ink;9,50|Summe;1.259,50", [4]), ("item,n|pen,$1.10|ink,$2.20|Total,$3.30", [4]),
        ("land,n|a,10|b,20|All,30", [4]), ("land,n|Total,30|a,10|b,20", [2]),
        ("side,item,n|E,a,1|E,b,2|E Total,,3|W,c,5|W Total,,5|Grand Total,,8", [4, 6, 7]),
        ("side,item,n|E,a,1|E,b,2|E,Total,3|W,c,5|W,d,7|W,Total,12", [4, 7]),
        ("side,item,n|E,a,1|E,b,2|,,3|W,c,5|W,d,7|,,12|,,15", [4, 7, 8]),
        ("film,n|Alien,1|Total Recall,1|Up,4|Total,6", [5]), ("id,t,rain|,°C,mm|1,9.5,3", [2]), ("id,n|,-|1,9", [2]),
        ("id,t|,(K)|1,9|id,t|,(K)|2,8|\u{FEFF}ID,T|3,7", [2, 4, 5, 7]), ("id,n|1,9|2,8|,|Source: the office,", [5]),
        ("name,n|Ann,9|Bob,8||Note: rounded, mostly|(2 rows)", [5, 6]), ("name,n|Ann,9|Bob,8|Source: the office,", [4]),
        ("id,n|1,9|2,8|All figures are provisional,", [4]), ("name,t,rain|Unit,°C,mm|Oslo,9.5,3", [2]),
        ("name,n|a,1200.00|b,(300.00)|c,50.00|Total,950.00", [5]), ("name;n|a;1.200,00|b;300,00-|Summe;900,00", [4]),
        ("name,n|a,EUR 12|b,EUR -30|Total,EUR -18", [4]), ("name,n|a,$12|b,-$3|Total,$9", [4]),
        ("region,a,b,All|N,10,25,35|S,20,35,55|W,31,42,73|All,61,102,163", [5]),
        ("id,n|1,9|2,8|Total,17|All figures are provisional,", [4, 5]),
    ]

    @Test(arguments: certain) func aRowThatIsNoRecordIsLeftOut(text: String, lines: [Int]) throws {
        #expect(try omitted(text) == lines)
        #expect(try omitted(text, "--keep-rows", "doubtful") == lines)
        #expect(try omitted(text, "--keep-rows", "all") == [])
    }

    private static let doubtful: [(text: String, line: Int)] = [
        ("firm,seat,n|Shell,UK,2|BP,UK,3|Total,FR,5", 4), ("id,firm,n|1,Shell,2|2,BP,3|3,Total,5", 4),
        ("firm,n|Shell,2|BP,3|Total,5|Eni,9", 4), ("film,n|Alien,1|Up,4|Total Recall,5", 4), ("item,n|a,9|b,10|Total,25", 4),
        ("item,n|a,9|b,10|c,100|d,119", 5), ("name,town,n|Ann,Oslo,2|Bob,Rome,3|Cy,,5", 4), ("id,size|A,m|B,40|C,42", 2),
        ("word|a|word|b", 3), ("name,n|Ann,9|Bob,8||Mary Jane,", 5), ("land,n|a,10|Total,30|b,20", 3),
        ("name,n|a,1200|b,300 CR|Total,900", 4), ("task,time|a,1:30|b,2:45|Total,4:15", 4), ("name,n|a,12.4|b,-3.3|Total,9", 4),
        ("town,rain,snow|Boston,T,T|Reno,0.25,1.5", 2), ("name,a,b|Ann,ML,ML|Bob,1,2", 2), ("rain,snow|M,M|0.25,1.5", 2),
        ("name,a,b|(1),(2),(3)|Bob,5,7", 2), ("land,n,m|a,1234,17|b,5120,25|c,77,31|Maailm,6431,73", 5),
        ("text,n|a,1200.50|b,340.25|c,89.99|Transfer to savings,1630.74", 5),
        ("text,payer,n|a,x,1200.50|b,y,340.25|c,z,89.99|Transfer to savings,,1630.74", 5),
        ("title,n|1917,119|300,117|2012,158|Blade Runner 2049,", 5), ("title,n|1917,119|300,117|End of Watch,", 4),
        ("task,owner,n|Shop,Ann,1|Cook,Bob,2|Note: call the dentist,,", 4),
    ]

    @Test(arguments: doubtful) func aDoubtfulRowNeedsADecision(text: String, line: Int) throws {
        let error = #expect(throws: ImportError.self) { try omitted(text) }
        #expect(error?.description.contains("line \(line) may be") == true)
        #expect(try omitted(text, "--skip-totals") == [line])
        #expect(try omitted(text, "--keep-rows", "doubtful") == [])
    }

    @Test(arguments: [
        "name,n|Ann,2|Bob,3|Cy,5", "id,n|1,1|2,2|3,3", "name,n|a,1|b,2|c,3|d,6", "land,n|Chad,5|Total,3|Togo,9", "land,n|Total,3",
        "firm,seat,n|Shell,UK,5|Total,FR,5|Total Wine,,7", "film,n|Alien,1|Total Recall,1|Up,1", "id,n,m|1,NA,NA|2,5,6",
        "film,n|Up,4|Alien,1|Mission: Impossible,", "id,note|1,a|2,Source: b", "task,hours|Shop,|Cook,2|Note: call Bob,",
        "name,n|" + (0...24).map { "a,\(1 << max($0 - 1, 0))" }.joined(separator: "|"), "name,n|a,0|b,0|c,1234567|d,1234567",
        "name,a,b|Ann,(300.00),(20.00)|Bob,5.00,7.00", "group,n|a,10|b,20|All,40", "p,c,s,l,v,w|1,1,4,x,3,1|1,2,4,,4,|1,3,4,,5,5",
    ])
    func aRecordThatResemblesOtherRowsStays(text: String) throws { #expect(try omitted(text) == []) }

    @Test func theEndOfALargeFileIsExaminedToo() throws {
        let rows = (1...9000).map { "\($0),item,3" }.joined(separator: "|")
        #expect(try omitted("id,item,n|\(rows)|,,27000||Source: the ledger") == [9002, 9004])
    }

    /// Small numbers and empty fields make many sums by chance.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aCleanFileLosesNoRow(seed: UInt64) throws {
        let random = SeededRandom(seed: seed)
        func pick(_ values: [String]) -> String { values[Int(random.next() % UInt64(values.count))] }
        let makers: [(Int) -> String] = [
            { _ in pick(["0", "1", "2", "3", "5", "-1", "", "NA"]) }, { _ in "\(random.next() % 40).5" }, { "\($0)" },
            { _ in pick(["Oslo", "New York", "Total Recall", "m", "", "Source: none"]) }, { "2024-01-\(10 + $0)" },
        ]
        var refusedCount = 0
        for _ in 0..<100 {
            let columns = (0...random.next() % 3).map { _ in makers[Int(random.next() % UInt64(makers.count))] }
            let key = pick(["", "k", "part "])
            let rows = (1...1 + Int(random.next() % 12)).map { row in
                (["\(key)\(row)"] + columns.map { $0(row) }).joined(separator: ",")
            }
            let text = (["id," + columns.indices.map { "c\($0)" }.joined(separator: ",")] + rows).joined(separator: "|")
            #expect(try omitted(text, "--keep-rows", "doubtful") == [], "\(text)")
            if (try? omitted(text)) == nil { refusedCount += 1 }
        }
        #expect(refusedCount <= 2)
    }

    /// The export of a table repeats its partition keys, and has many empty fields.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aSparseTableLosesNoRow(seed: UInt64) throws {
        let random = SeededRandom(seed: seed)
        for _ in 0..<40 {
            let rows = (1...2 + random.next() % 3).map { row in
                let values = (0..<4).map { _ in random.next() % 3 == 0 ? "" : "\(random.next() % (2 * row) + 1)" }
                return (["\(random.next() % 3 + 1)", "\(row)"] + values).joined(separator: ",")
            }
            let text = (["p,c,a,b,d,e"] + rows).joined(separator: "|")
            #expect(try omitted(text, "--keep-rows", "doubtful") == [], "\(text)")
        }
    }
}
