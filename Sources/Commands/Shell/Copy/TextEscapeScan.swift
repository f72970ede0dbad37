// SPDX-License-Identifier: Apache-2.0

/// Looks for the escapes that cqlsh writes into texts whatever its ESCAPE is: `\\`, `\n`, `\r`, `\t` and `\xNN`.
struct TextEscapeScan {
    /// False after any other backslash, or a line that does not end with CRLF.
    private(set) var mayBeFromCqlsh: Bool
    private(set) var hasBackslash: Bool = false
    private(set) var hasDoubledBackslash: Bool = false
    private var isAfterBackslash: Bool = false
    private var previous: UInt8 = 0x0A
    private var hexDigitsLeft: Int = 0
    /// Whether the backslash is the ESCAPE of the CSV too, so that each one of a text is written twice.
    ///
    /// Line ends then prove nothing, because such files are read as cqlsh's by default, also from a script or an editor.
    private let isEscapedAgain: Bool
    private var isAfterEscape: Bool = false

    init(mayBeFromCqlsh: Bool, isEscapedAgain: Bool) {
        self.mayBeFromCqlsh = mayBeFromCqlsh
        self.isEscapedAgain = isEscapedAgain
    }

    mutating func add(_ bytes: some Sequence<UInt8>) {
        for byte in bytes {
            isAfterEscape = isEscapedAgain && byte == 0x5C && !isAfterEscape
            if isAfterEscape { continue }
            if hexDigitsLeft > 0 {
                hexDigitsLeft -= 1
                if !"0123456789abcdef".utf8.contains(byte) { mayBeFromCqlsh = false }
            } else if isAfterBackslash {
                if byte == 0x5C { hasDoubledBackslash = true }
                if byte == UInt8(ascii: "x") { hexDigitsLeft = 2 }
                if !#"\nrtx"#.utf8.contains(byte) { mayBeFromCqlsh = false }
            }
            // `InputText` adds an LF behind the last line.
            if !isEscapedAgain, previous != 0x0A, (previous == 0x0D) != (byte == 0x0A) { mayBeFromCqlsh = false }
            previous = byte
            isAfterBackslash = byte == 0x5C && !isAfterBackslash
            if isAfterBackslash { hasBackslash = true }
        }
    }
}
