// SPDX-License-Identifier: Apache-2.0

import Foundation
import TholosEmbedded

/// A till of the shop: it reads commands from standard input, and prints the answers and the sales of all tills.
@main struct FlashSale {
    private static let commands: String = "offer ITEM COUNT, stock ITEM, or buy ITEM ORDER..."
    private static let concurrentOrdersMax: Int = 8

    static func main() async {
        do {
            let session = try await openSession(Array(CommandLine.arguments.dropFirst()))
            try await serve(Shop(session))
            await session.close()
        } catch {
            fail("FlashSale: \(error)", code: 1)
        }
    }

    private static func openSession(_ arguments: [String]) async throws -> TholosSession {
        switch (arguments.first, arguments.count) {
        case ("--folder", 2): try await TholosSession.open(folder: arguments[1])
        case ("--hosts", 2...): try await TholosSession.connect(hosts: Array(arguments.dropFirst()))
        default: fail("usage: FlashSale --folder PATH, or FlashSale --hosts HOST...", code: 2)
        }
    }

    /// Runs until the input ends, or the stream of sales fails.
    private static func serve(_ shop: Shop) async throws {
        let sales = try await shop.sales()
        say("ready: \(commands)")
        try await withThrowingTaskGroup { group in
            group.addTask {
                for try await sale in sales {
                    if let order = sale.document { say("sale \(order.id) \(order.item)") }
                }
            }
            group.addTask {
                for await line in inputLines() {
                    do { try await run(line, in: shop) } catch { say("error: \(error)") }
                }
            }
            try await group.next()
            group.cancelAll()
        }
    }

    private static func run(_ line: String, in shop: Shop) async throws {
        let words = line.split(whereSeparator: \.isWhitespace).map(String.init)
        switch (words.first, words.count) {
        case (nil, _):
            break
        case ("offer", 3):
            guard let count = Int(words[2]), count >= 0 else { return say("error: expected a count of 0 or more, got \(words[2])") }
            try await shop.offer(words[1], stock: count)
            say("offered \(words[1]) \(count)")
        case ("stock", 2):
            let stock = try await shop.stock(of: words[1])
            say("stock \(words[1]) \(stock?.description ?? "unknown")")
        case ("buy", 3...):
            await buy(words.dropFirst(2).map { Order(id: $0, item: words[1]) }, in: shop)
        default:
            say("error: expected \(commands), got \(line)")
        }
    }

    /// The orders race with each other, as those of a web service would.
    private static func buy(_ orders: [Order], in shop: Shop) async {
        await withTaskGroup(of: Void.self) { group in
            for (index, order) in orders.enumerated() {
                if index >= concurrentOrdersMax { await group.next() }
                group.addTask {
                    do {
                        say(try await shop.buy(order) ? "accepted \(order.id)" : "refused \(order.id)")
                    } catch {
                        say("retry \(order.id) (\(error))")
                    }
                }
            }
        }
    }

    /// `readLine` blocks, so it gets its own thread.
    private static func inputLines() -> AsyncStream<String> {
        AsyncStream { lines in
            Thread.detachNewThread {
                while let line = readLine() { lines.yield(line) }
                lines.finish()
            }
        }
    }

    /// `print` would hold a line back if the output is a pipe.
    private static func say(_ line: String, to output: FileHandle = .standardOutput) {
        try? output.write(contentsOf: Data("\(line)\n".utf8))
    }

    private static func fail(_ message: String, code: Int32) -> Never {
        say(message, to: .standardError)
        exit(code)
    }
}
