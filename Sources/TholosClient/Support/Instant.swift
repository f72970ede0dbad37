// SPDX-License-Identifier: Apache-2.0

// tidy: time: a client is outside of the simulator, and a cache must also age while the machine is suspended
package typealias Instant = ContinuousClock.Instant

package func pause(for duration: Duration) async throws(TholosError) {
    // tidy: sleep: a client is outside of the simulator
    do { try await Task.sleep(for: duration) } catch { throw .cancelled }
}
