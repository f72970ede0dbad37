// SPDX-License-Identifier: Apache-2.0

package import Bytes
internal import Cluster
internal import Environment
package import Model

/// The network between machines: each message takes a time of its own, so that a later one may overtake it;
/// some are lost or doubled; and ways may be cut, in one direction or in both.
package final class SimulatedNetwork {
    /// What befalls messages, over and above cut ways.
    package struct Weather: Sendable {
        /// The part of the messages that is lost.
        package var loss = 0.0
        /// The part that arrives twice.
        package var duplication = 0.0
        /// The most nanoseconds by which a message is late, beyond what is usual.
        package var delay: UInt64 = 0

        package init() {}
    }

    /// What becomes of one message, besides the weather.
    enum Fate {
        case usual
        case lost
        /// In nanoseconds.
        case late(by: UInt64)
    }

    private struct Way: Hashable {
        let from: Int
        let to: Int
        var isBulk: Bool = false
    }

    package var weather = Weather()
    /// Messages that were sent.
    package private(set) var sentCount = 0
    /// The bytes of all messages that were sent.
    package private(set) var sentBytes = 0
    /// Gets each message that is sent.
    var observer: (([UInt8]) -> Void)?
    /// The same with the indices of its sender and receiver.
    var routeObserver: ((_ from: Int, _ to: Int, _ message: [UInt8]) -> Void)?
    /// Decides on each message that is sent.
    var fate: ((_ from: Int, _ to: Int, _ message: [UInt8]) -> Fate)?
    /// The link between two machines if they are in different data centers.
    var longLink: (Machine, Machine) -> LongLink? = { _, _ in nil }
    /// Gets the indices of the sender and the receiver of each answer with SSTables.
    var streamObserver: ((_ from: Int, _ to: Int) -> Void)?
    /// Until when each way over a long link is busy with earlier messages.
    private var busyUntil: [Way: UInt64] = [:]
    private unowned let world: World
    private var random: SplitMix64
    /// By their index.
    private var machines: [Machine] = []
    /// How many faults cut a way.
    private var cuts: [Way: Int] = [:]

    init(_ world: World) {
        self.world = world
        random = world.makeRandom()
    }

    func add(_ machine: Machine) { machines.append(machine) }

    /// Lets go of the machines.
    func end() {
        machines = []
        longLink = { _, _ in nil }
        streamObserver = nil
        fate = nil
    }

    /// The machine at an address, whose last two bytes are its index.
    private func machine(at address: NodeAddress) -> Machine? {
        let ip = address.ip
        guard ip.count == 4 else { return nil }
        let index = Int(ip[2]) << 8 | Int(ip[3])
        return index < machines.count && machines[index].address == address ? machines[index] : nil
    }

    // MARK: Faults

    /// Cuts the way from one machine to another until it is mended as often.
    package func cut(from: Int, to: Int) { cuts[Way(from: from, to: to), default: 0] += 1 }

    /// Takes one cut back.
    package func mend(from: Int, to: Int) {
        let way = Way(from: from, to: to)
        guard let count = cuts[way] else { return }
        cuts[way] = count > 1 ? count - 1 : nil
    }

    /// Takes all cuts back.
    func mendAll() { cuts = [:] }

    /// Whether messages get from one machine to another at all.
    package func isOpen(from: Int, to: Int) -> Bool {
        let isCutOff = { [machines] (index: Int) in index < machines.count && machines[index].lastingFault == .cutOff }
        return cuts[Way(from: from, to: to)] == nil && (from == to || !isCutOff(from) && !isCutOff(to))
    }

    // MARK: Messages

    /// A machine's end of the network for one life of its process.
    func endpoint(of machine: Machine, _ life: Life) -> SimulatedEndpoint {
        SimulatedEndpoint(machine, life, self)
    }

    func send(_ message: [UInt8], from sender: Machine, to peer: NodeAddress, isBulk: Bool = false) {
        sentCount += 1
        observer?(message)
        sentBytes += message.count
        guard let receiver = machine(at: peer) else { return lose(message, sender) }
        routeObserver?(sender.index, receiver.index, message)
        if message.count > 1, message[1] == MessageKind.streamAnswer.rawValue { streamObserver?(sender.index, receiver.index) }
        let isLost = random.chance(weather.loss)
        if isLost || !isOpen(from: sender.index, to: receiver.index) { return lose(message, sender) }
        let copies = random.chance(weather.duplication) ? 2 : 1
        let life = receiver.life
        var distance: UInt64 = 0
        if let link = longLink(sender, receiver) {
            let way = Way(from: sender.index, to: receiver.index, isBulk: isBulk)
            let sent = max(busyUntil[way] ?? 0, world.now) + link.time(toSend: message.count)
            busyUntil[way] = sent
            distance = sent - world.now + link.delay
        }
        switch fate?(sender.index, receiver.index, message) ?? .usual {
        case .usual: break
        case .lost: return lose(message, sender)
        case .late(let delay): distance += delay
        }
        for _ in 0..<copies {
            world.after(distance + latency(sender, receiver)) { [self] in
                // No connection outlives a process, and the next one can't know what came to it: increments would count twice.
                guard copies == 1 || receiver.life === life else { return lose(message, sender) }
                deliver(message, from: sender, to: receiver)
            }
        }
    }

    private func deliver(_ message: [UInt8], from sender: Machine, to receiver: Machine) {
        // After every other stop the host refuses connections, as when only the process has died.
        if receiver.endpoint == nil, !receiver.lives.isMultiple(of: 2), isOpen(from: receiver.index, to: sender.index),
            let handler = sender.endpoint?.unreachableHandler
        {
            let address = receiver.address
            sender.take { handler(address) }
        }
        // A way that was cut while the message was under way, or a machine that is off.
        guard isOpen(from: sender.index, to: receiver.index), !isMissed(message, by: receiver),
            let handler = receiver.endpoint?.handler
        else { return lose(message, sender) }
        world.log.note(
            .message,
            at: world.now,
            machine: receiver.index,
            UInt64(sender.index),
            message.withView { Checksum.xxh3($0) }
        ) {
            "of \(message.count) bytes from node \(sender.index)"
        }
        let address = sender.address
        receiver.take { handler(address, message) }
    }

    /// Between real nodes there are several connections, and the one that carries the metadata log may hang alone.
    private func isMissed(_ message: [UInt8], by receiver: Machine) -> Bool {
        guard receiver.isStale || receiver.onNewOwners != nil, message.count > 1,
            message[1] == MessageKind.metadata.rawValue
        else { return false }
        if let action = receiver.onNewOwners, Self.tellsOfNewOwners(message) {
            receiver.onNewOwners = nil
            action()
        }
        return receiver.isStale
    }

    /// Whether a message of the metadata log has an entry by which ranges are read from other nodes.
    private static func tellsOfNewOwners(_ message: [UInt8]) -> Bool {
        message.withView { (view) -> Bool in
            var reader = ByteReader(view)
            // The header and the sender's id come first.
            guard (try? reader.readView(InternodeMessage.headerSize + 16)) != nil,
                let told = try? MetadataMessage(from: &reader), case .entries(_, let entries, _) = told.body
            else { return false }
            return entries.contains { entry in
                if case .handOver = entry.change { true } else { false }
            }
        }
    }

    private func lose(_ message: [UInt8], _ sender: Machine) {
        world.log.note(.messageLost, at: world.now, machine: sender.index, UInt64(message.count))
    }

    /// Usually a tenth of a millisecond to half of one, now and then some milliseconds; and what slow
    /// machines and bad weather add.
    private func latency(_ sender: Machine, _ receiver: Machine) -> UInt64 {
        var latency = 100_000 + random.next(upperBound: 400_000 as UInt64)
        if random.chance(0.01) { latency += random.next(upperBound: 10_000_000 as UInt64) }
        if weather.delay > 0 { latency += random.next(upperBound: weather.delay) }
        return latency + sender.slowness + receiver.slowness
    }
}

/// A machine's end of the simulated network: what a process gets as `Network`.
package final class SimulatedEndpoint: Network, @unchecked Sendable {  // Owner: the world's thread.
    package let address: NodeAddress
    fileprivate private(set) var handler: (@Sendable (NodeAddress, [UInt8]) -> Void)?
    fileprivate private(set) var unreachableHandler: (@Sendable (NodeAddress) -> Void)?
    private let machine: Machine
    private let life: Life
    private unowned let network: SimulatedNetwork

    fileprivate init(_ machine: Machine, _ life: Life, _ network: SimulatedNetwork) {
        self.machine = machine
        self.life = life
        self.network = network
        address = machine.address
    }

    package func send(_ message: [UInt8], to peer: NodeAddress) {
        // A process that has lost its power within this job says nothing any more.
        guard !life.isOver, machine.disk.canSend() else { return }
        network.send(message, from: machine, to: peer)
    }

    package func sendBulk(_ message: ByteView, to peer: NodeAddress) {
        guard !life.isOver, machine.disk.canSend() else { return }
        network.send(message.array, from: machine, to: peer, isBulk: true)
    }

    package func receive(
        _ handler: @escaping @Sendable (_ from: NodeAddress, _ message: [UInt8]) -> Void
    ) {
        self.handler = handler
    }

    package func onUnreachable(_ handler: @escaping @Sendable (NodeAddress) -> Void) { unreachableHandler = handler }
}

extension SplitMix64 {
    /// True in that part of all cases.
    mutating func chance(_ share: Double) -> Bool {
        share > 0 && Double(next() >> 11) * 0x1p-53 < share
    }

    /// A number of the range.
    mutating func pick(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &self) }
}
