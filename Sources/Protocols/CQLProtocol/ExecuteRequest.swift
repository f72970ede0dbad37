// SPDX-License-Identifier: Apache-2.0

package import Bytes

/// An EXECUTE whose frame says nothing but that, as most requests are, where it stands in the frame's body.
///
/// So nothing is copied for it, and no references are counted. It is valid within the call that it is handed over in; who
/// needs more of it afterwards copies that: `StatementID`, `QueryParameters`.
package struct ExecuteRequest {
    package let id: ByteView
    /// In v5 the id of the result metadata that the client has.
    package let resultMetadataID: ByteView?
    package let parameters: QueryParametersView
}

extension ExecuteRequest {
    /// Reads a frame that `isExecute`.
    ///
    /// - Throws: what is wrong with it, with the frame's stream.
    package static func read(_ frame: FrameView) throws(ProtocolError) -> ExecuteRequest {
        var reader = BodyReader(frame.body)
        do throws(ProtocolError) {
            return try read(&reader, version: frame.header.version)
        } catch {
            throw error.on(stream: frame.header.stream)
        }
    }

    /// Calls `body` with what a client would send: for who has a statement without a frame.
    package static func of<R>(
        _ id: StatementID,
        resultMetadataID: StatementID? = nil,
        _ parameters: QueryParameters,
        _ body: (ExecuteRequest) -> R
    ) throws(ProtocolError) -> R {
        let version: ProtocolVersion = resultMetadataID == nil ? .v4 : .v5
        var writer = ByteWriter()
        Request.execute(id, resultMetadataID: resultMetadataID, parameters).append(to: &writer, version: version)
        return try writer.array.withView { (view) throws(ProtocolError) -> R in
            var reader = BodyReader(view)
            return body(try read(&reader, version: version))
        }
    }

    /// Reads the body of an EXECUTE.
    static func read(
        _ reader: inout BodyReader,
        version: ProtocolVersion
    ) throws(ProtocolError) -> ExecuteRequest {
        let id = try reader.shortBytes("the statement's id")
        let resultMetadataID: ByteView? = version == .v5
            ? try reader.shortBytes("the result metadata's id") : nil
        let parameters = try QueryParametersView.read(&reader, version: version)
        return ExecuteRequest(id: id, resultMetadataID: resultMetadataID, parameters: parameters)
    }
}

extension FrameHeader {
    /// Whether the frame is an EXECUTE, and nothing stands before the message.
    package var isExecute: Bool { opcode == .execute && flags.isEmpty }
}
