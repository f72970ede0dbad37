// SPDX-License-Identifier: Apache-2.0

import TholosEmbedded

struct Item: Codable {
    let stock: Int
}

struct Order: Codable {
    enum CodingKeys: String, CodingKey { case id = "_id", item }

    let id: String
    let item: String
}

/// All that the program does with the database, which is the same on a folder and on a cluster.
struct Shop {
    private let session: TholosSession
    private let items: TholosCollection<Item>
    private let orders: TholosCollection<Order>
    private let cache: TholosCache<Item>

    init(_ session: TholosSession) async throws {
        self.session = session
        items = session.collection("items", in: "shop")
        orders = session.collection("orders", in: "shop")
        cache = try await items.cache(maxStaleness: .seconds(1))
    }

    func offer(_ item: String, stock: Int) async throws {
        try await items.replaceOne(["_id": .value(item)], with: Item(stock: stock), upsert: true)
    }

    /// Nil for an unknown item. Most visitors only look, and are answered from memory.
    func stock(of item: String) async throws -> Int? { try await cache.value(for: item)?.stock }

    /// Returns false if the item is sold out. A buyer who got no answer may send the same order again.
    func buy(_ order: Order) async throws -> Bool {
        try await session.transaction { transaction in
            if let earlier = try await orders.in(transaction).findOne(id: order.id) { return earlier.item == order.item }
            let available: TholosBSON = ["_id": .value(order.item), "stock": ["$gt": 0]]
            guard try await items.in(transaction).updateOne(available, ["$inc": ["stock": -1]]).modified == 1 else { return false }
            try await orders.in(transaction).insert(order)
            return true
        }
    }

    /// The orders from now on, through any instance of the program.
    func sales() async throws -> TholosChangeStream<Order> { try await orders.watch([["$match": ["operationType": "insert"]]]) }
}
