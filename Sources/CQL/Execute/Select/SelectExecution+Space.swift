// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Environment
internal import Node

/// What the rows of a page take of the memory that the node has for answers.
extension SelectExecution {
    /// Counts the rows that are there, if they have become many bytes more. When the node has too many of them, a page ends; a
    /// read that has to give all its rows at once goes on until there is no room for the longest answer either.
    func countSpace() throws(CQLError) {
        let grown = cells.count - countedBytes
        guard grown >= AnswerSpace.step else { return }
        let space = node.answerSpace
        space.take(grown)
        countedBytes += grown
        isShortOfSpace = space.isFull()
        if !hasPages { try SelectExecution.requireSpace(node, limits) }
    }

    func giveBackSpace() {
        guard countedBytes > 0 else { return }
        node.answerSpace.giveBack(countedBytes)
        countedBytes = 0
    }

    /// Refuses a read when it wasn't enough that pages end early.
    static func requireSpace(_ node: Node, _ limits: QueryLimits) throws(CQLError) {
        guard node.answerSpace.isFull(reserve: limits.answerBytesMax) else { return }
        let text = "answers that are being made, or that clients haven't taken yet, have all the memory that they may"
        throw CQLError(.overloaded, text + " (see answer_space); try again later, with fewer or smaller pages at once")
    }
}
