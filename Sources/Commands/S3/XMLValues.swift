// SPDX-License-Identifier: Apache-2.0

internal import CExpat

/// The texts of an XML document's elements, by their paths below the root, such as `Contents/Key`.
final class XMLValues {
    private static let depthMax: Int = 4

    private(set) var root: String = ""
    private var values: [String: [String]] = [:]
    private var path: [String] = []
    private var text: [UInt8] = []

    /// Nil unless the document is well-formed.
    init?(_ bytes: [UInt8]) {
        guard let parser = XML_ParserCreate(nil) else { return nil }
        defer { XML_ParserFree(parser) }
        XML_SetUserData(parser, Unmanaged.passUnretained(self).toOpaque())
        XML_SetStartElementHandler(parser) { context, name, _ in
            XMLValues.of(context)?.begin(name.map { String(cString: $0) } ?? "")
        }
        XML_SetEndElementHandler(parser) { context, _ in XMLValues.of(context)?.end() }
        XML_SetCharacterDataHandler(parser) { context, start, count in
            XMLValues.of(context)?.text += UnsafeRawBufferPointer(start: start, count: Int(count))
        }
        // S3 sends white space to keep the connection of a slow request alive.
        let document: [UInt8] = Array(bytes.drop { $0 <= 32 })
        guard XML_Parse(parser, document, Int32(clamping: document.count), 1) == XML_STATUS_OK else { return nil }
    }

    subscript(path: String) -> [String] { values[path] ?? [] }

    private static func of(_ context: UnsafeMutableRawPointer?) -> XMLValues? {
        context.map { Unmanaged<XMLValues>.fromOpaque($0).takeUnretainedValue() }
    }

    private func begin(_ name: String) {
        if path.isEmpty { root = name }
        path.append(name)
        text = []
    }

    private func end() {
        if path.count <= Self.depthMax {
            values[path.dropFirst().joined(separator: "/"), default: []].append(String(decoding: text, as: UTF8.self))
        }
        path.removeLast()
        text = []
    }
}
