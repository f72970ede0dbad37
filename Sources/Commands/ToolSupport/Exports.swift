// SPDX-License-Identifier: Apache-2.0

// The tools reach a folder and a node through the same protocol, so they import both kinds of endpoint together.
@_exported import DocumentDriver
