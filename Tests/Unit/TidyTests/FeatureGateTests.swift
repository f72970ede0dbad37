// SPDX-License-Identifier: Apache-2.0

import Testing

/// A gate asks `isEnabled` for a feature that is named for what it guards. A comparison of levels would hide that.
@Suite struct FeatureGateTests {
    /// These raise the level, or choose what to simulate at one.
    private static let mayCompare = [
        "Sources/Engine/ControlPlane/Membership/ClusterMember+Features.swift", "Sources/Verification/",
    ]

    private static func comparesLevels(_ line: String) -> Bool {
        let operands = [" >= ", " < "].flatMap { ["\($0).", "\($0)ClusterFeature."] }
        return !line.contains("< .current") && operands.contains { line.contains("featureLevel" + $0) }
    }

    @Test func gatesNameTheirFeatures() {
        for file in Repository.files where file.isSwift && file.path.hasPrefix("Sources/") && file.has("featureLevel") {
            guard !Self.mayCompare.contains(where: file.path.hasPrefix) else { continue }
            #expect(
                file.code.filter { Self.comparesLevels(String($0)) } == [],
                "\(file.path): add a ClusterFeature, and ask isEnabled"
            )
        }
    }

    @Test(arguments: [
        ("guard view.featureLevel >= .fitness else { return }", true), ("if featureLevel < ClusterFeature.roles.level {", true),
        ("guard view.isEnabled(.fitnessReports) else { return }", false), ("if metadata.featureLevel < .current {", false),
    ])
    func ruleFindsOnlyWhatItForbids(line: String, isFound: Bool) { #expect(Self.comparesLevels(line) == isFound) }
}
