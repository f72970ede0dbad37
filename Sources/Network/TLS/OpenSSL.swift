// SPDX-License-Identifier: Apache-2.0

internal import CTLS

/// The state that OpenSSL keeps for the process and for each thread.
package enum OpenSSL {
    /// Keeps OpenSSL from freeing its state at `exit`, while other threads may still use it. Call it before any other use.
    package static func disableCleanupAtExit() { OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) }

    /// Empties the thread's error queue, and returns the reason codes of the TLS layer and the text of the first error.
    static func takeErrors() -> (reasons: [Int32], text: String) {
        let text = ERR_reason_error_string(ERR_peek_error()).map { String(cString: $0) } ?? "unknown TLS error"
        var reasons: [Int32] = []
        while case let error = ERR_get_error(), error != 0 {
            if ERR_GET_LIB(error) == ERR_LIB_SSL { reasons.append(ERR_GET_REASON(error)) }
        }
        return (reasons, text)
    }

    /// Runs a check that may fail. Within a handshake, the errors that it leaves would read as that one's failure.
    static func discardingErrors(of check: () -> Bool) -> Bool {
        ERR_set_mark()
        defer { ERR_pop_to_mark() }
        return check()
    }

    /// Calls `parse` with a BIO that reads `bytes`.
    static func reading<Value>(_ bytes: [UInt8], _ parse: (OpaquePointer?) -> Value) -> Value {
        bytes.withUnsafeBytes { buffer in
            let source = BIO_new_mem_buf(buffer.baseAddress, Int32(clamping: buffer.count))
            defer {
                BIO_free(source)
                ERR_clear_error()
            }
            return parse(source)
        }
    }
}
