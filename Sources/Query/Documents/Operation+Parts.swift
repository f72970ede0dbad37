// SPDX-License-Identifier: Apache-2.0

/// How a layer reaches its share of the service. `LayerTests` lets it use only the parts whose types are of it or below it.
extension Operation {
    var service: DocumentService { unsafeDowncast(runtime, to: DocumentService.self) }
    var catalog: Catalog { service.catalog }
    var temporaries: TemporaryCollections { service.temporaries }
    var linkedDatabases: LinkedDatabases { service.linkedDatabases }
    var slowQueryLog: SlowQueryLog { service.slowQueryLog }
    var writeState: WriteState { service.writeState }
    var cursorRegistry: CursorRegistry { service.cursors }
}

extension Invocation {
    var service: DocumentService { operation.service }
}
