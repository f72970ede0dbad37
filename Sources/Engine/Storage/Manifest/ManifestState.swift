// SPDX-License-Identifier: Apache-2.0

package import Model

/// A file and the tokens for which it is live: runs in order that neither overlap nor touch.
package struct LiveFile: Equatable, Sendable {
    package let number: UInt64
    /// The table's storage id.
    package let table: UUID
    package internal(set) var ranges: [TokenRange]
}

/// Which files are live, and in which eras counters count: what a manifest's edits add up to.
struct ManifestState: Equatable {
    private(set) var files: [UInt64: LiveFile] = [:]
    /// By the table's storage id.
    private(set) var eras: [UUID: CounterEras] = [:]
    /// By the table's storage id.
    var marks: [UUID: RepairMarks] = [:]
    /// The number of the next new file or era.
    var nextFile: UInt64 = 1
    /// The numbers of `files`, by the table's storage id.
    private var numbers: [UUID: Set<UInt64>] = [:]

    func liveFiles(of table: UUID) -> [LiveFile] { numbers[table, default: []].compactMap { files[$0] } }

    /// Applies edits and returns the files that they leave without any live token.
    mutating func apply(_ edits: [ManifestEdit]) -> Set<UInt64> {
        var dead: Set<UInt64> = []
        for edit in edits {
            switch edit {
            case .add(let number, let table, let range):
                var file = files.removeValue(forKey: number) ?? LiveFile(number: number, table: table, ranges: [])
                file.ranges.unite(range)
                files[number] = file
                numbers[file.table, default: []].insert(number)
                dead.remove(number)
                nextFile = max(nextFile, number == .max ? .max : number + 1)
            case .remove(let number, let range):
                guard var file = files.removeValue(forKey: number) else { continue }
                file.ranges.subtract(range)
                files[number] = file.ranges.isEmpty ? nil : file
                guard file.ranges.isEmpty else { continue }
                dead.insert(number)
                marks[file.table]?.vintages[number] = nil
                numbers[file.table]?.remove(number)
                if numbers[file.table]?.isEmpty == true { numbers[file.table] = nil }
            case .dropTable(let table):
                eras[table] = nil
                marks[table] = nil
                for number in numbers.removeValue(forKey: table) ?? [] {
                    files[number] = nil
                    dead.insert(number)
                }
            case .nextFile(let number): nextFile = max(nextFile, number)
            case .beginEra(let number, let table, let range):
                eras[table, default: CounterEras()].begin(number, in: range)
                nextFile = max(nextFile, number == .max ? .max : number + 1)
            case .prove(let proof, let table): marks[table, default: RepairMarks()].add(proof)
            case .voidProofs(let table, let number):
                marks[table, default: RepairMarks()].void(upTo: number)
                nextFile = max(nextFile, number + 1)
            case .vintage(let number, let vintage):
                if let table = files[number]?.table { marks[table, default: RepairMarks()].vintages[number] = vintage }
            }
        }
        return dead
    }

    /// Edits that make this state out of nothing.
    var snapshot: [ManifestEdit] {
        var edits: [ManifestEdit] = [.nextFile(nextFile)]
        for file in files.values.sorted(by: { $0.number < $1.number }) {
            for range in file.ranges {
                edits.append(.add(file: file.number, table: file.table, range: range))
            }
        }
        for (table, begun) in eras.sorted(by: { $0.key < $1.key }) {
            edits += begun.edits(of: table)
        }
        return edits + marks.sorted { $0.key < $1.key }.flatMap { $0.value.edits(of: $0.key) }
    }
}
