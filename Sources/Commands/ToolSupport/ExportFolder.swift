// SPDX-License-Identifier: Apache-2.0

/// The files that stand beside the parts of an export.
package enum ExportFolder {
    /// Says what is exported. Spark, pyarrow and the import skip a name that begins with a dot.
    package static let manifest: String = ".tholos-export"
    /// Is written last, as Hadoop does.
    package static let success: String = "_SUCCESS"
}
