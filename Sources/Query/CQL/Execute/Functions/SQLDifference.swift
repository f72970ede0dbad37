// SPDX-License-Identifier: Apache-2.0

/// The ways in which a statement can mean something else in CQL than in SQL.
///
/// Its table gives the warnings of the node and of the shell, the list in `HELP SQL`, and so that in docs/shell.md.
package enum SQLDifference: Int, CaseIterable, Sendable {
    // The node sees these in the values that it selects.
    case truncatedQuotient, truncatedAverage, truncatedCollectionAverage, truncatedFunction, truncatedCast
    case wrappedOperation, wrappedSum, wrappedCollectionSum
    case aggregateOfNothing, ungroupedColumn, orderOfDurations
    case roundedHalf, clampedRound, naturalLogarithm, exactRemainder, spelledCast
    // The shell sees these in the statement.
    case yearAsCount, truncatedBound, negativeZero, floatLiteral, preciseCast, exactProduct, hiddenAlias, analyzedText, doubleSlash

    /// In a warning, `{0}` stands for its first detail.
    private typealias Row = (example: String, result: String, warning: String)

    /// Marks the warnings that drivers do not get, since applications rely on that behaviour.
    static let remark: String = "As in Cassandra, "

    package var example: String { row.example }
    /// What CQL makes of the example.
    package var result: String { row.result }

    package func warning(_ details: String...) -> String {
        row.warning.split(separator: "{").map { part in
            guard part.dropFirst().first == "}", let number = part.first?.wholeNumberValue, number < details.count else {
                return String(part)
            }
            return details[number] + part.dropFirst(2)
        }.joined()
    }

    private var row: Row {
        switch self {
        case .truncatedQuotient:
            ("`3 / 2`", "1", Self.remark + "a division of integers has dropped a fraction; use cast(… AS double) on an operand")
        case .truncatedAverage:
            (
                "`avg` of the integers 1 and 2", "1",
                Self.remark + "avg({0}) keeps the type {1}, and has dropped a fraction; use avg(cast({0} AS double))"
            )
        case .truncatedCollectionAverage:
            (
                "`collection_avg([1, 2])`", "1",
                Self.remark + "collection_avg keeps the type of the elements, and has dropped a fraction"
            )
        case .truncatedFunction:
            (
                "`log10` of the integer 9000", "3; `exp` drops the fraction too",
                Self.remark + "log, log10 or exp of an integer has dropped a fraction; use cast(… AS double) inside"
            )
        case .truncatedCast:
            (
                "`cast(19.99 AS int)`, or `cast(300 AS tinyint)`", "19, or 44",
                Self.remark + "a cast to an integer has cut off a half or more, or has overflowed; SQL would round or fail"
            )
        case .wrappedOperation:
            (
                "arithmetic beyond its integer type", "a number that has wrapped around",
                Self.remark + "integer arithmetic overflowed and wrapped around; use cast(… AS varint) on an operand"
            )
        case .wrappedSum:
            (
                "a `sum` beyond its integer type", "a number that has wrapped around",
                "sum({0}) overflowed the type {1} and wrapped around; use sum(cast({0} AS {2}))"
            )
        case .wrappedCollectionSum:
            (
                "a `collection_sum` beyond its type", "a number that has wrapped around",
                "collection_sum overflowed the type of the elements and wrapped around; select the elements instead"
            )
        case .aggregateOfNothing:
            ("`sum` or `avg` of no values", "0 instead of null", Self.remark + "{0} of no values is 0, not null")
        case .ungroupedColumn:
            (
                "a column neither grouped nor aggregated", "its value in the group's first row",
                Self.remark + "{0} is neither grouped nor aggregated, so it shows the first row's value"
            )
        case .orderOfDurations:
            (
                "`min` or `max` of durations", "a choice by their bytes",
                Self.remark + "{0} compares the bytes of durations, not their lengths; with ORDER BY 1, SQL answers"
            )
        case .roundedHalf:
            ("`round(-2.5)`", "-2", Self.remark + "round has taken a negative half towards zero; use round(cast(… AS decimal))")
        case .clampedRound:
            (
                "`round` of the float 3e10, or of NaN", "2147483648, or 0",
                Self.remark + "round has cut a number down to the range of an integer, or made 0 of NaN; "
                    + "round(cast(… AS decimal)) keeps large numbers"
            )
        case .naturalLogarithm:
            (
                "`log(100.0)`", "the natural logarithm, not that to base 10",
                Self.remark + "log is the natural logarithm, where SQL's has the base 10; log10 has it in both"
            )
        case .exactRemainder:
            (
                "`%` of a decimal and a double", "the remainder of two decimals",
                Self.remark + "% has computed with decimals, where SQL would use doubles; cast both operands to one type"
            )
        case .spelledCast:
            (
                "a cast of a float, time or address to text", "another spelling, such as `1.0E7`",
                Self.remark + "a cast to text has spelled a number, time or address otherwise than SQL would"
            )
        case .yearAsCount:
            (
                "`placed >= '2021'` for a date or timestamp", "a comparison with days or milliseconds",
                "{0} is a {1}, so CQL reads {2} as a number of {3}, and the filter may match all rows or none; "
                    + "write a whole date, such as '{4}-01-01'"
            )
        case .truncatedBound:
            (
                "`age >= 15 / 2`", "a comparison with 7",
                "CQL has answered, in which {0} is {1}; write {2} to keep the fraction"
            )
        case .negativeZero:
            (
                "`temp < 0` for a float or double", "also the rows with -0.0",
                "CQL has answered, in which -0.0 is less than 0; if {0} has such values, write {1}"
            )
        case .floatLiteral:
            (
                "`size = 3e10` for a float", "a comparison of floats, not of doubles",
                "CQL has answered, which rounds a number with an exponent to a float for {0}; without an exponent, SQL does too"
            )
        case .preciseCast:
            (
                "`cast(0.12345 AS decimal)`; likewise a `time`", "all digits, where SQL keeps three, or six",
                "SQL has answered, in which a {0} has {1} digits after the point; {2} keeps more"
            )
        case .exactProduct:
            (
                "`cast(total AS varint) * 2`", "all digits, where SQL gives a double",
                "SQL has answered, which multiplies and divides a varint as a double; a cast to hugeint keeps 38 digits"
            )
        case .hiddenAlias:
            (
                "`ORDER BY` an alias that is also a clustering column", "the order of the column",
                "CQL has answered, which sorts by the column {0} and not by that alias; choose another alias"
            )
        case .analyzedText:
            (
                "`name = 'ann'` with an index that ignores case", "also `Ann`",
                "SQL has answered, which compares {0} byte by byte, unlike its index; lower(…) ignores case"
            )
        case .doubleSlash:
            (
                "`minutes // 60`", "the minutes, since `//` begins a comment",
                "// begins a comment, so the rest of its line is ignored; write divide(a, b) to divide integers"
            )
        }
    }
}
