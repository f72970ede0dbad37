// SPDX-License-Identifier: Apache-2.0

/// Decompresses Snappy's raw format (google/snappy, format_description.txt).
///
/// The library has a decoder, too, made for long inputs. Blocks are short, and mostly short runs: a row with a
/// value of 100 bytes is some eight of them. What costs is not the bytes but the instructions from one run to the
/// next, what the processor guesses wrong, and what it reads right after writing it.
///
/// So there are two ways. `runPlain` takes what nearly all input consists of, while both ends are far enough away
/// that runs can be copied in whole words without a look at where they end. `runAny` takes one run of any kind,
/// anywhere.
enum SnappyDecoder {
    /// What `runAny` copies at once. A copy may write so much less one beyond its end, where there is room.
    private typealias Stride = SIMD64<UInt8>
    private static let stride = MemoryLayout<Stride>.size

    /// Decompresses untrusted `source` into `target`, which must be exactly of the original's size.
    ///
    /// - Returns: false when `source` is damaged or its content has another size.
    static func decode(_ source: ByteView, into target: UnsafeMutableRawBufferPointer) -> Bool {
        var reader = ByteReader(source)
        guard let stated = try? reader.readVarint(), stated == UInt64(target.count) else {
            return false
        }
        guard let output = target.baseAddress else { return reader.isAtEnd }
        var decoder = State(
            input: source.base + reader.offset,
            inputEnd: source.base + source.count,
            start: output,
            output: output,
            outputEnd: output + target.count
        )
        return decoder.run()
    }

    /// Lives in registers as long as all that changes it is inlined.
    private struct State {
        var input: UnsafeRawPointer
        let inputEnd: UnsafeRawPointer
        let start: UnsafeMutableRawPointer
        var output: UnsafeMutableRawPointer
        let outputEnd: UnsafeMutableRawPointer

        @inline(__always)
        mutating func run() -> Bool {
            while true {
                runPlain()
                guard input < inputEnd else { return output == outputEnd }
                guard runAny() else { return false }
            }
        }

        // MARK: Plain runs

        private typealias Word = SIMD16<UInt8>
        /// How much of a run is copied always, and how much if it is longer: no copy is longer than that.
        private static let shortMax = 16
        private static let longMax = 64
        /// What a short literal and a short copy behind it may touch at each end, with what is copied beyond them; and
        /// the same with a long literal.
        private static let shortRoom = 2 * shortMax
        private static let longRoom = longMax + shortRoom
        /// How far ahead of the output memory is fetched: some hundred nanoseconds.
        private static let fetchedCount = 512

        /// Goes through literals of up to 60 bytes, and copies of what stands less than 64 KiB before and doesn't reach
        /// into themselves; stops before anything else, and near an end.
        ///
        /// What is written beyond a run's end is written over by the next one.
        @inline(__always)
        private mutating func runPlain() {
            guard inputEnd - input >= State.shortRoom, outputEnd - output >= State.shortRoom else { return }
            let inputLast = inputEnd - State.shortRoom
            let outputLast = outputEnd - State.shortRoom
            while input <= inputLast, output <= outputLast {
                // A cached block's memory hasn't been touched for long. Copies wait for what was written to get there.
                prefetch(output + State.fetchedCount)
                var tag = Int(input.load(as: UInt8.self))
                // How many of the bytes before `output` stand before `input`, too.
                var fresh = 0
                if tag & 3 == 0 {
                    let bytes = input + 1
                    let count = tag >> 2 + 1
                    State.copyWord(bytes, to: output)
                    if count > State.shortMax {
                        guard count <= 60, inputEnd - input >= State.longRoom, outputEnd - output >= State.longRoom
                        else { return }
                        State.copyRest(bytes, to: output)
                    }
                    input = bytes + count
                    output += count
                    fresh = count
                    // A copy follows, since encoders put literals that follow each other into one.
                    tag = Int(input.load(as: UInt8.self))
                    if tag & 3 == 0 { continue }
                }
                guard copyPlain(tag, fresh) else { return }
            }
        }

        /// Does a copy if it is a plain one.
        @inline(__always)
        private mutating func copyPlain(_ tag: Int, _ fresh: Int) -> Bool {
            var count = tag >> 2 + 1
            let distance: Int
            let next: UnsafeRawPointer
            // A jump, since the next run is then found without waiting for the tag, if it is guessed right.
            if tag & 1 == 0 {
                distance = Int(UInt16(littleEndian: input.loadUnaligned(fromByteOffset: 1, as: UInt16.self)))
                next = input + 3
            } else {
                guard tag & 2 == 0 else { return false }
                count = (tag >> 2) & 7 + 4
                distance = (tag >> 5) << 8 | Int(input.load(fromByteOffset: 1, as: UInt8.self))
                next = input + 2
            }
            guard distance >= count, distance <= output - start else { return false }
            // What was written just now can't be read before it has left the processor's store buffer, since it was
            // written in other pieces. It still stands in the input.
            let source = distance <= fresh ? input - distance : UnsafeRawPointer(output) - distance
            State.copyWord(source, to: output)
            if count > State.shortMax {
                guard inputEnd - input >= State.longMax, outputEnd - output >= State.longMax else { return false }
                State.copyRest(source, to: output)
            }
            input = next
            output += count
            return true
        }

        /// Copies the first `shortMax` bytes of a run.
        @inline(__always)
        private static func copyWord(_ source: UnsafeRawPointer, to output: UnsafeMutableRawPointer) {
            output.storeBytes(of: source.loadUnaligned(as: Word.self), as: Word.self)
        }

        /// Copies what follows them, up to `longMax`.
        @inline(__always)
        private static func copyRest(_ source: UnsafeRawPointer, to output: UnsafeMutableRawPointer) {
            let second = source.loadUnaligned(fromByteOffset: 16, as: Word.self)
            let third = source.loadUnaligned(fromByteOffset: 32, as: Word.self)
            let fourth = source.loadUnaligned(fromByteOffset: 48, as: Word.self)
            output.storeBytes(of: second, toByteOffset: 16, as: Word.self)
            output.storeBytes(of: third, toByteOffset: 32, as: Word.self)
            output.storeBytes(of: fourth, toByteOffset: 48, as: Word.self)
        }

        // MARK: Any run

        /// Goes through one run; false if it is damaged.
        @inline(__always)
        private mutating func runAny() -> Bool {
            let tag = Int(input.load(as: UInt8.self))
            input += 1
            return tag & 3 == 0 ? literal(tag) : copy(tag)
        }

        /// Bytes that stand in the input.
        @inline(__always)
        private mutating func literal(_ tag: Int) -> Bool {
            var count = tag >> 2 + 1
            if count > 60 {
                guard let long = longCount(bytes: count - 60) else { return false }
                count = long
            }
            guard count <= inputEnd - input, count <= outputEnd - output else { return false }
            let reach = count + SnappyDecoder.stride - 1
            if reach <= inputEnd - input, reach <= outputEnd - output {
                var offset = 0
                repeat {
                    let bytes = input.loadUnaligned(fromByteOffset: offset, as: Stride.self)
                    output.storeBytes(of: bytes, toByteOffset: offset, as: Stride.self)
                    offset += SnappyDecoder.stride
                } while offset < count
            } else {
                output.copyMemory(from: input, byteCount: count)
            }
            input += count
            output += count
            return true
        }

        @inline(__always)
        private mutating func longCount(bytes: Int) -> Int? {
            guard bytes <= inputEnd - input else { return nil }
            // Mostly one byte says it.
            var count = Int(input.load(as: UInt8.self))
            for index in 1..<bytes {
                count |= Int(input.load(fromByteOffset: index, as: UInt8.self)) << (8 * index)
            }
            input += bytes
            return count + 1
        }

        /// Bytes that came before: 64 at most.
        @inline(__always)
        private mutating func copy(_ tag: Int) -> Bool {
            var count = tag >> 2 + 1
            let distance: Int
            // Bit by bit: a jump by the tag's two bits would be guessed wrong more often.
            if tag & 1 == 0 {
                guard inputEnd - input >= 2 else { return false }
                distance = Int(UInt16(littleEndian: input.loadUnaligned(as: UInt16.self)))
                input += 2
            } else if tag & 2 == 0 {
                guard inputEnd - input >= 1 else { return false }
                count = (tag >> 2) & 7 + 4
                distance = (tag >> 5) << 8 | Int(input.load(as: UInt8.self))
                input += 1
            } else {
                guard inputEnd - input >= 4 else { return false }
                distance = Int(UInt32(littleEndian: input.loadUnaligned(as: UInt32.self)))
                input += 4
            }
            guard distance > 0, distance <= output - start, count <= outputEnd - output else {
                return false
            }
            let from = UnsafeRawPointer(output) - distance
            guard count + SnappyDecoder.stride <= outputEnd - output else {
                for offset in 0..<count {
                    let byte = from.load(fromByteOffset: offset, as: UInt8.self)
                    output.storeBytes(of: byte, toByteOffset: offset, as: UInt8.self)
                }
                output += count
                return true
            }
            // How many bytes there are from `from` on. What is read beyond them is written over later.
            var known = distance
            var rest = count
            while true {
                let bytes = from.loadUnaligned(as: Stride.self)
                output.storeBytes(of: bytes, as: Stride.self)
                guard known < rest else { break }
                output += known
                rest -= known
                known *= 2
            }
            output += rest
            return true
        }
    }
}
