// SPDX-License-Identifier: Apache-2.0

import Foundation
import Hummingbird
import TholosEmbedded

@main struct FlashSale {
    static func main() async throws {
        let arguments = CommandLine.arguments
        guard arguments.count >= 4, let port = Int(arguments[1]), ["--folder", "--hosts"].contains(arguments[2]) else {
            print("usage: FlashSale PORT --folder PATH, or FlashSale PORT --hosts HOST...")
            exit(2)
        }
        let session =
            if arguments[2] == "--folder" {
                try await TholosSession.open(folder: arguments[3])
            } else {
                try await TholosSession.connect(hosts: Array(arguments[3...]))
            }
        let router = routes(of: try await Shop(session))
        try await Application(router: router, configuration: .init(address: .hostname("127.0.0.1", port: port))).runService()
        await session.close()
    }

    private static func routes(of shop: Shop) -> Router<BasicRequestContext> {
        let router = Router()
        router.put("items/:item/stock/:count") { _, context -> HTTPResponse.Status in
            try await shop.offer(context.parameters.require("item"), stock: context.parameters.require("count", as: Int.self))
            return .noContent
        }
        router.get("items/:item/stock") { _, context -> String in
            guard let stock = try await shop.stock(of: context.parameters.require("item")) else { throw HTTPError(.notFound) }
            return "\(stock)\n"
        }
        router.put("items/:item/orders/:order") { _, context -> HTTPResponse.Status in
            let order = try Order(id: context.parameters.require("order"), item: context.parameters.require("item"))
            return try await shop.buy(order) ? .created : .conflict
        }
        router.get("sales") { _, _ -> Response in
            let sales = try await shop.sales()
            let body = ResponseBody { writer in
                // A first line sends the headers, and tells the client that it will miss no order from now on.
                try await writer.write(ByteBuffer(string: "\n"))
                for try await sale in sales {
                    let json = String(decoding: try JSONEncoder().encode(sale.document), as: UTF8.self)
                    try await writer.write(ByteBuffer(string: json + "\n"))
                }
                try await writer.finish(nil)
            }
            return Response(status: .ok, headers: [.contentType: "application/x-ndjson"], body: body)
        }
        return router
    }
}
