// SPDX-License-Identifier: Apache-2.0

internal import Bytes
internal import CQLProtocol
internal import Model

/// `floor(time, duration [, start])`: where the stretch of time begins in which a moment lies.
enum TimeFloor {
    /// The beginning for a time of type `type`; null if an argument is.
    static func compute(_ arguments: [[UInt8]?], _ type: CQLType) throws(CQLError) -> [UInt8]? {
        guard let time = arguments[0], let length = arguments[1], !time.isEmpty,
            let duration = length.withView({ CQLDuration($0) })
        else { return nil }
        if duration.isNegative { throw .invalid("Negative durations are not supported by the floor function") }
        if type == .time { return try floor(time, duration) }
        guard type == .date ? duration.isOfWholeDays : duration.isOfWholeMilliseconds else {
            throw .invalid("The floor cannot be computed for the \(duration) duration as precision is below 1"
                + " \(type == .date ? "day" : "millisecond")")
        }
        var start: Int64 = 0
        if arguments.count > 2 {
            guard let given = try milliseconds(arguments[2], type == .date ? .date : .timestamp) else { return nil }
            start = given
        }
        guard let moment = try milliseconds(time, type) else { return nil }
        guard start <= moment else {
            throw .invalid("The floor function starting time is greater than the provided time")
        }
        let result = ValueCoding.timestamp(milliseconds: duration.floor(of: moment, from: start))
        return type == .date ? try ScalarFunction.toDate(.timestamp).convert(result) : result
    }

    private static func milliseconds(_ value: [UInt8]?, _ type: CQLType) throws(CQLError) -> Int64? {
        guard let value, let number = try ScalarFunction.toUnixTimestamp(type).convert(value) else { return nil }
        return number.withView { Int64(cql: $0) }
    }

    /// The same for a time of day.
    private static func floor(_ time: [UInt8], _ duration: CQLDuration) throws(CQLError) -> [UInt8]? {
        guard duration.months == 0, duration.days == 0, duration.nanoseconds <= TimeOfDay.nanosecondsPerDay else {
            throw .invalid("For time values, the floor can only be computed for durations smaller that a day")
        }
        guard let nanoseconds = time.withView({ Int64(cql: $0) }), duration.nanoseconds > 0 else { return time }
        return ValueCoding.time(nanoseconds: nanoseconds - nanoseconds % duration.nanoseconds)
    }
}
