// SPDX-License-Identifier: Apache-2.0

/// `SELECT … FROM …`.
package struct SelectStatement: Sendable {
    /// One thing that is selected.
    package struct Selector: Sendable {
        /// What it is.
        package let term: Term
        /// The name after `AS`.
        package let alias: Identifier?
    }

    /// One part of an `ORDER BY`.
    package struct Ordering: Sendable {
        package let column: Identifier
        /// Whether `DESC` was said; for a score, whether `ASC` was not.
        package let isDescending: Bool
        /// The vector of `ANN OF`, by distance from which rows are ordered.
        package let nearest: Term?
        /// The text of `BM25(column, text)`, by whose score rows are ordered.
        package var words: Term?
    }

    /// Whether each row is wanted as JSON text.
    package var isJSON = false
    /// Whether `DISTINCT` was said.
    package var isDistinct = false
    /// What is selected; empty for `*`.
    package var selectors: [Selector] = []
    package var table: QualifiedName
    /// The relations after `WHERE`, all of which hold.
    package var relations: [Relation] = []
    /// What rows are grouped by: columns or calls.
    package var groupBy: [Term] = []
    /// In which order rows come.
    package var orderBy: [Ordering] = []
    /// How many rows of a partition come at most: an integer or a marker.
    package var perPartitionLimit: Term?
    /// How many rows come at most: an integer or a marker.
    package var limit: Term?
    /// Whether `ALLOW FILTERING` was said.
    package var allowsFiltering = false
    /// Whether `BYPASS CACHE` was said.
    package var bypassesCache = false
    /// The index hints after `WITH`.
    package var includedIndexes: [QualifiedName] = []
    package var excludedIndexes: [QualifiedName] = []
    /// `USING TIMEOUT`.
    package var using = UsingClause()
}
