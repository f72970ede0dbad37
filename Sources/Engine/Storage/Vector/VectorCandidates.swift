// SPDX-License-Identifier: Apache-2.0

internal import CVectorSearch

/// The keys that the segments of a table suggest for a query, by ascending estimate of their distance.
///
/// Each segment is asked for a few more than the limit, and for four times as many whenever those are used up. A key may come
/// several times.
struct VectorCandidates {
    /// The bytes of vectors that are scanned in one turn of a shard.
    private static let scanSizeMax: Int = 16 << 20
    /// Beyond this many hits from one source, a scan of the rows is left to finish the search.
    private static let wantedMax: Int = 4096

    private struct Source {
        let segment: VectorSegment
        /// The vectors to scan; nil to search the graph.
        let numbers: Range<Int>?
        var wanted: Int
        var hits: [VectorHit] = []
        var position: Int = 0

        var count: Int { numbers?.count ?? segment.count }

        /// No vector that has not come yet is estimated nearer; nil if there is none.
        var estimate: Double? {
            if position < hits.count { return hits[position].estimate }
            return hits.count == count ? nil : hits.last?.estimate ?? -.infinity
        }
    }

    private let query: VectorQuery
    private var sources: [Source] = []
    /// Whether a source has more to give, and cannot.
    private(set) var hasGivenUp: Bool = false

    init(_ segments: [VectorSegment], _ query: VectorQuery) {
        self.query = query
        for segment in segments where segment.count > 0 {
            guard segment.graph == nil else {
                sources.append(Source(segment: segment, numbers: nil, wanted: query.limit + 2))
                continue
            }
            let part: Int = max(Self.scanSizeMax / (segment.byteCount / segment.count), 1)
            for first in stride(from: 0, to: segment.count, by: part) {
                sources.append(
                    Source(segment: segment, numbers: first..<min(first + part, segment.count), wanted: 2 * query.limit + 16)
                )
            }
        }
    }

    /// Searches sources that have not been searched yet, for one turn; whether all have been.
    mutating func open() -> Bool {
        var work: Int = 0
        for number in sources.indices where sources[number].hits.isEmpty && !hasGivenUp {
            guard work < Self.scanSizeMax else { return false }
            work += search(number)
        }
        return true
    }

    /// The estimates of the first hits of all sources, in no order.
    var estimates: [Double] { sources.flatMap { $0.hits.prefix(query.limit + 1).map(\.estimate) } }

    /// The source whose turn it is, and its estimate; nil if all are used up.
    var nearest: (source: Int, estimate: Double)? {
        var best: (source: Int, estimate: Double)?
        for number in sources.indices {
            guard let estimate = sources[number].estimate else { continue }
            if best.map({ estimate < $0.estimate }) ?? true { best = (number, estimate) }
        }
        return best
    }

    /// The key at which a source stands; nil if it has to be widened first.
    func key(of source: Int) -> [UInt8]? {
        guard sources[source].position < sources[source].hits.count else { return nil }
        return sources[source].segment.key(sources[source].hits[sources[source].position].number)
    }

    mutating func advance(_ source: Int) { sources[source].position += 1 }

    /// Asks a source for more.
    ///
    /// It begins again with its nearest, since a wider search of a graph may find nearer ones.
    mutating func widen(_ source: Int) {
        guard sources[source].wanted < max(Self.wantedMax, 2 * query.limit) else { return hasGivenUp = true }
        sources[source].wanted *= 4
        _ = search(source)
    }

    /// Returns about how many bytes of vectors it has compared.
    private mutating func search(_ number: Int) -> Int {
        let source: Source = sources[number]
        let (segment, size): (VectorSegment, Int) = (source.segment, source.segment.byteCount / source.segment.count)
        let breadth: Int = max(source.wanted, query.breadth)
        var compared: Int = source.count
        var hits: [VectorHit]?
        if source.numbers == nil, 24 * breadth < source.count {
            hits = segment.graph?.search(query.vector, wanted: source.wanted, breadth: query.breadth)
            compared = 24 * breadth
        } else {
            hits = segment.scan(source.numbers ?? 0..<source.count, for: query.vector, wanted: source.wanted)
        }
        // Among many equal vectors, parts of a graph may be out of reach.
        if hits?.count != min(source.wanted, source.count) { hasGivenUp = true }
        sources[number].hits = hits ?? []
        sources[number].position = 0
        return compared * size
    }
}
