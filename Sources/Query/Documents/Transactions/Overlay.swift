// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import DocumentQuery
internal import Model

/// Documents that take the place of a collection's stored ones, by partition key.
///
/// It indexes them on demand, so that a query by index does not read all of them.
final class Overlay {
    struct Entry {
        /// Nil if the document does not exist.
        var document: Document?
        /// The position of its first change in `log`.
        let sequence: Int
    }

    /// The terms of one index, for the changes up to `logCount`.
    private final class Postings {
        var sorted: [(term: [UInt8], id: [UInt8])] = []
        var terms: [[UInt8]: [[UInt8]]] = [:]
        /// The documents that have too many terms, or that the index cannot hold. Every query gets them.
        var others: Set<[UInt8]> = []
        /// For each document with arrays in the index's fields, a bit for each such field.
        var multikeyFields: [[UInt8]: UInt32] = [:]
        var logCount: Int = 0

        func position(of term: [UInt8], _ id: [UInt8] = []) -> Int {
            sorted.prefixCount { $0.term == term ? $0.id.lexicographicallyPrecedes(id) : $0.term.lexicographicallyPrecedes(term) }
        }
    }

    /// Up to so many documents are cheaper to test than to index.
    private static let unindexedCountMax: Int = 16
    private static let termCountMax: Int = 16
    /// About the bytes of an entry or a posting, besides its values.
    private static let overhead: Int = 128

    private(set) var entries: [[UInt8]: Entry] = [:]
    /// The partition key of each change, in order.
    private(set) var log: [[UInt8]] = []
    /// About how many bytes it holds.
    private(set) var size: Int = 0
    /// By the id of the index.
    private var postings: [UInt32: Postings] = [:]

    func put(_ document: Document?, at id: [UInt8]) {
        size += Self.overhead + id.count + (document?.size ?? 0) - (entries[id]?.document?.size ?? 0)
        entries[id, default: Entry(sequence: log.count)].document = document
        log.append(id)
    }

    /// The partition keys of at least those documents that a plan's query matches, in ascending order.
    ///
    /// It charges `Work`, and may be repeated.
    func candidates(for plan: QueryPlan, in collection: Collection) throws(DocumentError) -> [[UInt8]] {
        var ids: Set<[UInt8]> = []
        for branch in plan.scans {
            if case .ids(let keys) = branch.access {
                try charge(4 * keys.count)
                ids.formUnion(keys.filter { entries[$0] != nil })
                continue
            }
            // The scan of a search by distance has only its first ring.
            guard entries.count > Self.unindexedCountMax, plan.nearest == nil, let scan = branch.indexScan,
                let index = collection.index(named: scan.index.name)
            else {
                try charge(4 * entries.count)
                ids = Set(entries.keys)
                break
            }
            let postings: Postings = try postings(of: index)
            ids.formUnion(postings.others)
            if scan.singleValuedFields != 0 {
                // Storage verifies only that stored documents have no arrays there. One that has may match outside the ranges.
                try charge(4 * postings.multikeyFields.count)
                ids.formUnion(postings.multikeyFields.lazy.filter { $0.value & scan.singleValuedFields != 0 }.map(\.key))
            }
            for range in scan.ranges {
                let start: Int = postings.position(of: range.lower)
                let end: Int = max(postings.position(of: range.upper), start)
                try charge(16 + 4 * (end - start))
                ids.formUnion(postings.sorted[start..<end].map(\.id))
            }
        }
        try charge(32 * ids.count)
        return ids.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private func postings(of index: Collection.Index) throws(DocumentError) -> Postings {
        let found: Postings = postings[index.schema.id] ?? Postings()
        postings[index.schema.id] = found
        while found.logCount < log.count {
            let id: [UInt8] = log[found.logCount]
            var terms: [IndexTerm]? = []
            var multikeyFields: UInt32 = 0
            if let document = entries[id]?.document {
                terms = try? index.definition.terms(of: document)
                multikeyFields = index.definition.extractTerms(from: document) { _ in }
            }
            try charge(64 + found.sorted.count / 64)
            found.multikeyFields[id] = multikeyFields == 0 ? nil : multikeyFields
            found.others.remove(id)
            for term in found.terms.removeValue(forKey: id) ?? [] {
                found.sorted.remove(at: found.position(of: term, id))
                size -= Self.overhead + term.count
            }
            if let terms = terms?.map(\.bytes), terms.count <= Self.termCountMax {
                found.terms[id] = terms
                for term in terms {
                    found.sorted.insert((term, id), at: found.position(of: term, id))
                    size += Self.overhead + term.count
                }
            } else {
                found.others.insert(id)
            }
            found.logCount += 1
        }
        return found
    }
}
