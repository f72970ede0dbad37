// swift-tools-version: 6.3
// SPDX-License-Identifier: Apache-2.0

import PackageDescription

/// The git URL of Tholos: by default, the repository that this example is in.
let tholos: String =
    Context.environment["THOLOS_URL"] ?? "file:///"
    + Context.packageDirectory.split(separator: "/").dropLast(2).joined(separator: "/")

let package = Package(
    name: "flash-sale",
    dependencies: [.package(url: tholos, branch: "main")],
    targets: [
        .executableTarget(
            name: "FlashSale",
            dependencies: [
                // A package is named after the last part of its URL.
                .product(
                    name: "TholosEmbedded",
                    package: String(tholos.split(separator: "/").last ?? "").replacing(".git", with: "")
                )
            ]
        )
    ]
)
