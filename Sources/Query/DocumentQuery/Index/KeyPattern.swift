// SPDX-License-Identifier: Apache-2.0

internal import BSON
internal import Bytes
internal import Environment

/// The fields of an index or a sort order, and the keys that a document has under them.
///
/// A document has one key for each element of an array on a path. Fields below the same array take their values from the same
/// element. A missing field counts as null and an empty array as undefined.
struct KeyPattern: Sendable {
    static let fieldsMax = 32
    /// The most bytes of all keys of one document.
    static let bytesMax = 64 << 20

    struct Part: Sendable {
        let path: QueryPath
        let isDescending: Bool
        var isHashed = false
        var derivation: Derivation?
        /// Whether this is the wildcard field of an index, restricted to the values at `path`.
        var isWildcardPath = false

        /// What a hashed field has in the place of a value's key: the key of its hash.
        static func hashed(_ key: [UInt8]) -> [UInt8] {
            var hashed: [UInt8] = key
            hash(&hashed, from: 0)
            return hashed
        }

        /// The same in place, for the value's key at the end of a longer one.
        fileprivate static func hash(_ key: inout [UInt8], from start: Int) {
            let hash: UInt64 = key.withView { Checksum.xxh3($0.dropFirst(start)) }
            key.removeLast(key.count - start)
            OrderedKey.append(.int64(Int64(bitPattern: hash)), to: &key)
        }
    }

    /// How far a path has led.
    enum Place {
        case missing
        case emptyArray
        case value(Field)
        /// An array whose elements the path enters with component `step`, or ends at if there is none.
        case array(Document, step: Int)
        /// A value of a field with a `Derivation`, and bytes that go before its key.
        indirect case derived(Value, prefix: [UInt8] = [])

        fileprivate var isArray: Bool { if case .array = self { true } else { false } }

        var value: Value {
            switch self {
            case .value(let field): field.value
            case .derived(let value, _): value
            case .emptyArray: .undefined
            case .missing, .array: .null
            }
        }
    }

    /// Why the keys of a document are incomplete.
    enum Fault {
        case parallelArrays(QueryPath, QueryPath)
        /// A component names both an element of an array and a field of an element.
        case ambiguousPosition(QueryPath)
        case arrayInHashedIndex
        case tooLarge
        indirect case refused(DocumentError)
    }

    /// What generating the keys of one document has found out.
    struct Summary {
        /// Bit `n` is set if the path of part `n` meets an array.
        var multikeyFields: UInt32 = 0
        var fault: Fault?
        /// Of all keys so far.
        var bytes = 0
        /// Set if the size of shapes is limited.
        var shapes: ShapeLimits?
    }

    let parts: [Part]
    let collator: (any Collator)?
    let hasDerivedParts: Bool

    init(parts: [Part], collator: (any Collator)?) {
        (self.parts, self.collator, hasDerivedParts) = (parts, collator, parts.contains { $0.derivation != nil })
    }

    /// Calls `body` for each key, perhaps repeatedly, with the values that it was made of. `Work` may end the keys.
    ///
    /// - Parameter key: scratch memory, which holds the key during each call.
    func forEachKey(
        of document: Document,
        key: inout [UInt8],
        from start: Summary = Summary(),
        _ body: ([UInt8], [Place]) -> Void
    ) -> Summary {
        var summary = start
        var places = parts.indices.map { parts[$0].derivation == nil ? advance($0, in: document, step: 0, &summary) : .missing }
        func combine(_ derived: ArraySlice<(part: Int, places: [Place])>) {
            guard let (part, choices) = derived.first else { return expand(places, &key, &summary, body) }
            for place in choices {
                guard summary.bytes <= Self.bytesMax else { return summary.fault = .tooLarge }
                places[part] = place
                combine(derived.dropFirst())
            }
        }
        do throws(DocumentError) {
            if hasDerivedParts, let part = parts.firstIndex(where: { $0.text != nil || $0.wildcard != nil }) {
                let meetsArray: Bool = try forEachValue(of: part, in: document) { place in
                    guard summary.bytes <= Self.bytesMax else {
                        summary.fault = .tooLarge
                        return false
                    }
                    places[part] = place
                    expand(places, &key, &summary, body)
                    return true
                }
                if meetsArray { summary.multikeyFields |= 1 << part }
            } else {
                combine(hasDerivedParts ? try derivedPlaces(of: document, shapes: summary.shapes)[...] : [])
            }
        } catch {
            summary.fault = .refused(error)
        }
        if hasDerivedParts, let fault = arrayFault(multikeyFields: summary.multikeyFields) { summary.fault = fault }
        if summary.multikeyFields != 0, parts.contains(where: \.isHashed) { summary.fault = .arrayInHashedIndex }
        return summary
    }

    /// Appends the only key of a document without arrays on the paths.
    ///
    /// Gives nil for other documents, else whether any field is there.
    func appendSingleKey(of document: Document, to key: inout [UInt8]) -> Bool? {
        guard !hasDerivedParts else { return nil }
        var summary = Summary()
        var isPresent = false
        for index in parts.indices {
            let place = advance(index, in: document, step: 0, &summary)
            guard summary.multikeyFields == 0, case let work = work(on: place), work < 256 || Work.charge(work) else { return nil }
            if case .value = place { isPresent = true }
            append(place, as: index, to: &key)
        }
        return isPresent
    }

    /// The units of `Work` for encoding a value.
    private func work(on place: Place) -> Int {
        let size: Int =
            switch place {
            case .value(let field): field.payload.count
            case .derived(_, let prefix): prefix.count
            default: 0
            }
        return 16 + (collator == nil ? size / 2 : 8 * size)
    }

    @inline(__always)
    private func append(_ place: borrowing Place, as part: Int, to key: inout [UInt8]) {
        let (start, isHashed): (Int, Bool) = (key.count, parts[part].isHashed)
        let isDescending: Bool = !isHashed && parts[part].isDescending
        switch place {
        case .value(let field): OrderedKey.append(valueOf: field, descending: isDescending, collator: collator, to: &key)
        default: OrderedKey.append(place.value, descending: isDescending, collator: collator, to: &key)
        }
        if isHashed { Part.hash(&key, from: start) }
    }

    /// Passes on the key of places that have no array left to enter.
    private func emit(_ places: [Place], _ key: inout [UInt8], _ summary: inout Summary, _ body: ([UInt8], [Place]) -> Void) {
        var units: Int = 0
        for index in places.indices { units += work(on: places[index]) }
        guard Work.charge(units) else { return (summary.bytes, summary.fault) = (Self.bytesMax + 1, .tooLarge) }
        key.removeAll(keepingCapacity: true)
        for index in places.indices {
            if hasDerivedParts, case .derived(_, let prefix) = places[index] { key += prefix }
            append(places[index], as: index, to: &key)
        }
        summary.bytes += key.count
        body(key, places)
    }

    private func expand(_ places: [Place], _ key: inout [UInt8], _ summary: inout Summary, _ body: ([UInt8], [Place]) -> Void) {
        guard let first = places.indices.first(where: { places[$0].isArray }), case .array(let array, _) = places[first] else {
            return emit(places, &key, &summary, body)
        }
        var next = places
        // The parts that enter the array, which is the same for each element.
        var entering: [(part: Int, step: Int, isAtEnd: Bool)] = []
        for index in first..<places.count {
            guard case .array(let own, let step) = places[index] else { continue }
            if own.bytes.base == array.bytes.base {
                entering.append((index, step, step == parts[index].path.depth))
            } else {
                summary.fault = .parallelArrays(parts[first].path, parts[index].path)
                next[index] = .missing
            }
        }
        var elements = array.makeIterator()
        var element = elements.next()
        repeat {
            guard summary.bytes <= Self.bytesMax else { return summary.fault = .tooLarge }
            var hasArray: Bool = false
            for (index, step, isAtEnd) in entering {
                if isAtEnd {
                    next[index] = element.map(Place.value) ?? .emptyArray
                } else {
                    next[index] = element?.subdocument.map { advance(index, in: $0, step: step, &summary) } ?? .missing
                    hasArray = hasArray || next[index].isArray
                }
            }
            if hasArray { expand(next, &key, &summary, body) } else { emit(next, &key, &summary, body) }
            element = elements.next()
        } while element != nil
    }

    /// Follows the path of a part from component `step` until it ends or branches at an array.
    private func advance(_ part: Int, in document: Document, step: Int, _ summary: inout Summary) -> Place {
        let path = parts[part].path
        guard var field = path.field(step, of: document) else { return .missing }
        var step = step + 1
        while let elements = field.elements {
            summary.multikeyFields |= 1 << part
            guard step < path.depth, QueryPath.isPosition(path.components[step]),
                let element = path.field(step, of: elements)
            else { return .array(elements, step: step) }
            if elements.contains(where: { $0.subdocument.flatMap { path.field(step, of: $0) } != nil }) {
                summary.fault = .ambiguousPosition(path)
            }
            (field, step) = (element, step + 1)
            if step == path.depth { return field.elements?.isEmpty == true ? .emptyArray : .value(field) }
        }
        if step == path.depth { return .value(field) }
        return field.subdocument.map { advance(part, in: $0, step: step, &summary) } ?? .missing
    }
}

extension KeyPattern.Fault {
    /// The error for an attempt to `action`, which is "index" or "sort by".
    func error(action: String, parallelArraysCode: ErrorCode) -> DocumentError {
        switch self {
        case .parallelArrays(let first, let second):
            let paths = "\(ExtendedJSON.quoted(first.text)) and \(ExtendedJSON.quoted(second.text))"
            return DocumentError(parallelArraysCode, "cannot \(action) parallel arrays: only one of \(paths) may be an array")
        case .ambiguousPosition(let path):
            let problem = "a number in it names both an array element and a field of an element"
            return DocumentError(16746, "cannot \(action) \(ExtendedJSON.quoted(path.text)): \(problem)")
        case .refused(let error): return error
        case .arrayInHashedIndex: return DocumentError(16766, "a hashed index cannot hold arrays; use 1 or -1 in its key")
        case .tooLarge:
            let problem = "its keys take over \(KeyPattern.bytesMax >> 20) MiB; use shorter arrays or values"
            return DocumentError(.keyTooLong, "cannot \(action) the fields of a document: \(problem)")
        }
    }
}
