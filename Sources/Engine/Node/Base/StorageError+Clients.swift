// SPDX-License-Identifier: Apache-2.0

package import Storage

extension StorageError {
    /// The description without the keys of a damaged block, which a client may not be allowed to see.
    package var descriptionForClients: String {
        guard case .corruption(let error) = self else { return description }
        return CorruptionError(
            path: error.path,
            offset: error.offset,
            length: error.length,
            expected: error.expected,
            found: error.found,
            advice: error.advice
        ).description
    }
}
