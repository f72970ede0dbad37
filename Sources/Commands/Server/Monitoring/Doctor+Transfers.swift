// SPDX-License-Identifier: Apache-2.0

import AdminProtocol
internal import Cluster
internal import ControlPlane
import Model

/// Finds data that should reach a live node, and does not.
extension Doctor {
    mutating func checkHintBacklogs(_ state: NodeCondition) {
        guard let hints = state.hints else { return }
        for peer in state.peers where peer.isUp {
            guard let stuck = hints.stuck.first(where: { $0.node == peer.record.id }) else { continue }
            let advice =
                if hints.isPaused {
                    "Their delivery is paused. Run 'tholos admin resumehandoff'."
                } else if let failure = stuck.failure {
                    "Run 'tholos admin doctor' on that node, and check the link to it. The last delivery failed: \(failure)"
                } else {
                    "Raise hinted_handoff_throttle with 'tholos admin sethintedhandoffthrottlekb', or check the link to that node."
                }
            add(
                "hints_not_shrinking",
                .warning,
                "Node \(peer.record.address) is up, but the \(Self.size(peer.hintBytes)) of hints for it have not shrunk in"
                    + " \(BacklogTrend.periodMinutes) minutes, so it may serve old rows.",
                advice
            )
        }
    }

    mutating func checkPausedStreams(_ state: NodeCondition) {
        for (receiver, report) in state.streams where report.isPaused {
            add(
                "stream_paused",
                .warning,
                "The \(report.purpose) is paused, because node \(receiver.address) has no room for the next files.",
                "Free space there, or enlarge its disk. It then goes on by itself; \(Self.size(report.remainingBytes)) are to come."
            )
        }
    }
}
