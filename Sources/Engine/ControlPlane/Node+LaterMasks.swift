// SPDX-License-Identifier: Apache-2.0

package import Model

extension Node {
    /// The masks of a saved table and of its later forms, dropped ones too: a restore must not show what was masked since.
    package func masks(restoring saved: TableSchema) -> ColumnMasks {
        let present = [schema.table(id: saved.id), schema.table(saved.keyspace, saved.name)].compactMap { $0 }
        let forms = predecessors.all(namedAs: saved) + present
        var masks = saved.masks
        for index in forms.indices.dropFirst(forms.firstIndex { $0.id == saved.id } ?? 0) where !forms[index].masks.isEmpty {
            let form = forms[index]
            // If the table went on, this form has the last word only on the columns that it lost.
            let next = forms[(index + 1)...].first { $0.id == form.id }
            let lost = next?.droppedColumns.filter { !saved.droppedColumns.contains($0) }.map(\.name)
            // The columns of a primary key may have been renamed.
            let keys = Array(zip(saved.partitionKey + saved.clustering, form.partitionKey + form.clustering))
            let namesakes = saved.columns.compactMap { column in form.column(column.name).map { (column, $0) } }
            for (column, known) in keys + namesakes where known.type.description == column.type.description {
                guard let mask = form.masks.byColumn[known.id], lost?.contains(known.name) != false else { continue }
                masks.byColumn[column.id] = mask
                masks.secret = form.masks.secret
            }
        }
        return masks
    }
}
