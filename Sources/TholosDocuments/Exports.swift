// SPDX-License-Identifier: Apache-2.0

// A program needs only one import.
@_exported public import TholosClient
