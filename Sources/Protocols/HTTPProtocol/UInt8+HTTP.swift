// SPDX-License-Identifier: Apache-2.0

extension UInt8 {
    static let tab: UInt8 = 0x09
    static let lineFeed: UInt8 = 0x0A
    static let carriageReturn: UInt8 = 0x0D
    static let space: UInt8 = 0x20
    static let delete: UInt8 = 0x7F

    /// Outside a body, the tab is the only control character that a line may contain.
    var isForbiddenInLine: Bool { (self < .space && self != .tab) || self == .delete }
}
