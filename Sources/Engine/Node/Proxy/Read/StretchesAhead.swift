// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// What replicas were asked for of a read's next pieces while it is still at an earlier one: the first stretch of each.
/// Answers come on any thread, in any order; they are taken in the order of the pieces.
final class StretchesAhead: Sendable {
    typealias Answer = Result<MergedAnswers, ProxyError>

    /// Pieces are few, and a list answers them from its end, so searches from the arrays' ends beat hashing.
    private struct State {
        var asked: [Int] = []
        var answered: [(piece: Int, answer: Answer)] = []
        var waiter: (piece: Int, body: @Sendable (Answer?) -> Void)?

        func place(of piece: Int) -> Int? { answered.indices.last { answered[$0].piece == piece } }
    }

    private let state: Mutex<State> = Mutex(State())

    /// Notes that a piece's stretch is being asked for; false if it was before.
    func begin(_ piece: Int) -> Bool {
        state.withLock { state in
            guard !state.asked.contains(piece), state.place(of: piece) == nil else { return false }
            state.asked.append(piece)
            return true
        }
    }

    /// Notes that these pieces are being asked for, and forgets all others.
    func begin(_ pieces: Range<Int>) { state.withLock { $0 = State(asked: Array(pieces)) } }

    func hasAny(from piece: Int) -> Bool {
        state.withLock { state in state.asked.contains { $0 >= piece } || state.answered.contains { $0.piece >= piece } }
    }

    /// - Parameter answer: nil if none will come, so that the piece must be asked for again.
    func answer(_ piece: Int, _ answer: Answer?) {
        let waiter = state.withLock { state -> (@Sendable (Answer?) -> Void)? in
            guard let place = state.asked.lastIndex(of: piece) else { return nil }
            state.asked.remove(at: place)
            if state.waiter?.piece == piece { return state.waiter.take()?.body }
            if state.answered.isEmpty { state.answered.reserveCapacity(state.asked.count) }
            if let answer { state.answered.append((piece, answer)) }
            return nil
        }
        waiter?(answer)
    }

    /// Takes a piece's rows if they are there.
    func takeReady(_ piece: Int) -> MergedAnswers? {
        state.withLock { state in
            guard let place = state.place(of: piece) else { return nil }
            switch state.answered.remove(at: place).answer {
            case .success(let rows): return rows
            case .failure(let error): state.answered.append((piece, .failure(error)))
            }
            return nil
        }
    }

    /// Lets go of what was asked for earlier pieces: a read passes over those of a partition that has given all that it may.
    func forget(before piece: Int) {
        state.withLock { state in
            state.asked.removeAll { $0 < piece }
            if !state.answered.isEmpty { state.answered.removeAll { $0.piece < piece } }
        }
    }

    /// Calls `body` with the answer for a piece, now or when it is there. Only one piece may be awaited at a time.
    ///
    /// - Returns: false if it wasn't asked for.
    func take(_ piece: Int, _ body: @escaping @Sendable (Answer?) -> Void) -> Bool {
        let (isAsked, answer) = state.withLock { state -> (Bool, Answer?) in
            if let place = state.place(of: piece) { return (true, state.answered.remove(at: place).answer) }
            guard state.asked.contains(piece) else { return (false, nil) }
            state.waiter = (piece, body)
            return (true, nil)
        }
        if let answer { body(answer) }
        return isAsked
    }
}
