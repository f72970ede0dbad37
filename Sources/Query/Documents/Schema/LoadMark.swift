// SPDX-License-Identifier: Apache-2.0

internal import Model
internal import Storage

/// The marks that a bulk load leaves on its collection (docs/internals/formats/documents.md).
extension TableSchema {
    /// The id of the bulk load that is the collection's only writer.
    var load: UUID? { options.extensions[LoadedFiles.mark].flatMap { UUID($0) } }

    /// Whether a bulk load has stopped within a unit, whose documents may then be on a minority of their replicas.
    var hasBrokenLoad: Bool { options.extensions[LoadedFiles.brokenMark] != nil }

    func marking(load: UUID?, hasBrokenLoad: Bool) -> TableSchema {
        var marked = options
        marked.extensions[LoadedFiles.mark] = load?.description
        marked.extensions[LoadedFiles.brokenMark] = hasBrokenLoad ? "true" : nil
        return changing(options: marked)
    }
}
