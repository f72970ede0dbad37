// SPDX-License-Identifier: Apache-2.0

import CIntrinsics

/// Asks the processor to fetch the line of memory at `address`, which will be read soon, and doesn't
/// wait for it. The address need not be valid.
@_alwaysEmitIntoClient
package func prefetch(_ address: UnsafeRawPointer) { tholos_prefetch(address) }

/// The same for `count` lines of 64 bytes, from that of `address` on.
@_alwaysEmitIntoClient
package func prefetch(_ address: UnsafeRawPointer, lines count: Int) {
    for line in 0..<count { tholos_prefetch(address + 64 * line) }
}
