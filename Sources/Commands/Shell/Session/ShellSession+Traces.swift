// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model
import ShellLanguage

extension ShellSession {
    private static let summary = "SELECT request, coordinator, duration FROM system_traces.sessions "
    private static let events = "SELECT activity, source, source_elapsed, thread FROM system_traces.events "

    /// Shows what the server has recorded of a traced statement; whether there is something.
    func showTrace(_ id: String) async -> Bool {
        guard let bytes = try? CQLType.uuid.parse(text: id) else {
            return fail("SHOW SESSION: '\(id)' is not a trace id; TRACING ON shows one after each statement")
        }
        let condition = "WHERE session_id = " + bytes.withView { CQLType.uuid.literal($0) }
        do throws(ShellError) {
            guard try await isTraceWhole(condition) != nil else {
                return fail("SHOW SESSION: trace \(id) does not exist; traces are kept for a day")
            }
        } catch {
            return fail("SHOW SESSION: \(error)")
        }
        return await writeTrace(condition)
    }

    /// Shows what the server has recorded of the statement that was just run.
    func showTrace(of id: UUID?) async {
        guard let id else {
            if !hasExplainedTracing {
                hasExplainedTracing = true
                console.writeError("No trace: this server does not record traces.\n")
            }
            return
        }
        answer("Tracing session: \(id)")
        let condition = "WHERE session_id = \(id)"
        do throws(ShellError) {
            guard try await waitForTrace(condition) else {
                return console.writeError("The trace is not complete yet; SHOW SESSION \(id) shows it later.\n")
            }
        } catch {
            return note("Cannot read the trace: \(error)")
        }
        // A capture is for what the statement yields, and so is a script's JSON or CSV.
        let captured = capture
        console.flush()
        capture = settings.format == .table || console.isInteractive ? nil : ("standard error", OutputStream(descriptor: 2))
        defer { capture = captured }
        _ = await writeTrace(condition)
    }

    /// Waits until a trace is whole, which may be a little after the statement's answer; whether it was in time.
    private func waitForTrace(_ condition: String) async throws(ShellError) -> Bool {
        var delay: UInt64 = 10_000_000
        var waited: UInt64 = 0
        while try await isTraceWhole(condition) != true {
            guard waited < settings.traceWaitMax, !takeInterrupt() else { return false }
            // tidy: sleep: a shell is outside of the simulator, and nothing tells it that a trace is there
            try? await Task.sleep(nanoseconds: delay)
            waited += delay
            delay = min(delay * 2, 1_000_000_000)
        }
        return true
    }

    /// Whether all of a trace is stored, which its duration tells; nil if nothing is.
    private func isTraceWhole(_ condition: String) async throws(ShellError) -> Bool? {
        let found = try await backend.execute(Self.summary + condition, options: StatementOptions())
        guard case .rows(let rows) = found.body, let row = rows.rows.first else { return nil }
        guard let duration = rows.index(of: "duration"), duration < row.count else { return true }
        return row[duration] != nil
    }

    private func writeTrace(_ condition: String) async -> Bool {
        // These reads are no statements of the person: they aren't traced, and go on whatever level is set.
        let before = settings
        defer { settings = before }
        settings.isTraced = false
        settings.isTimed = false
        settings.consistency = .one
        guard await send(Self.summary + condition, place: nil) else { return false }
        return await send(Self.events + condition, place: nil)
    }
}
