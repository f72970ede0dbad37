// SPDX-License-Identifier: Apache-2.0

// The ring is part of every protocol's interface here. It is a target of its own only so that the driver need not build Paxos.
@_exported import Ring
