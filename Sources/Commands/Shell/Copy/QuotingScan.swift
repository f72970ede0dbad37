// SPDX-License-Identifier: Apache-2.0

/// Tells CSV in which a backslash is data, as this shell's COPY TO and spreadsheets write it, from cqlsh's, where it escapes.
struct QuotingScan {
    private enum Place { case fieldStart, unquoted, quoted, afterQuote }

    private let delimiter: UInt8
    private let quote: UInt8
    private var place: Place = .fieldStart
    private var isAfterBackslash: Bool = false
    private var wasQuoteAfterBackslash: Bool = false
    private var breaksRFC4180: Bool = false
    private var hasDoubledQuote: Bool = false
    /// Whether a backslash stands before a character that needs no escape, such as a letter.
    private var hasLoneBackslash: Bool = false
    private var hasBackslash: Bool = false

    init(delimiter: UInt8, quote: UInt8) { (self.delimiter, self.quote) = (delimiter, quote) }

    /// Whether the text can be read without backslash escapes, and cannot have been written with them.
    var isPlain: Bool { (hasDoubledQuote || hasLoneBackslash) && !breaksRFC4180 && place != .quoted }
    /// Whether it is read with escapes, although some backslashes look like data.
    var isMixed: Bool { hasLoneBackslash && !isPlain }
    /// Whether COPY FROM would by default take its backslashes for escapes.
    var isReadWithEscapes: Bool { hasBackslash && !isPlain }
    var hasLiteralBackslash: Bool { hasBackslash && isPlain }

    mutating func add(_ bytes: some Sequence<UInt8>) {
        for byte in bytes {
            let endsField = byte == delimiter || byte == 0x0A || byte == 0x0D
            if isAfterBackslash, !endsField, byte != quote, byte != 0x5C { hasLoneBackslash = true }
            switch place {
            case .quoted: if byte == quote { (place, wasQuoteAfterBackslash) = (.afterQuote, isAfterBackslash) }
            case _ where endsField: place = .fieldStart
            case .fieldStart: place = byte == quote ? .quoted : .unquoted
            // A bare quote, as in `5" disk`, is text in both dialects.
            case .unquoted: if byte == quote, isAfterBackslash { breaksRFC4180 = true }
            case .afterQuote:
                if byte != quote { breaksRFC4180 = true } else if !wasQuoteAfterBackslash { hasDoubledQuote = true }
                place = .quoted
            }
            isAfterBackslash = byte == 0x5C && !isAfterBackslash
            if isAfterBackslash { hasBackslash = true }
        }
    }
}
