// SPDX-License-Identifier: Apache-2.0

#if DEBUG || CHECKED
    /// State that only one shard's executor may use.
    package typealias ShardOwned = ExecutorBound
    /// State that only the cluster member's control executor may use.
    package typealias MemberOwned = ExecutorBound

    /// A property that belongs to one executor. An access from any other stops the process.
    ///
    /// The owner is the first executor that reads the property. So an object can be set up or recovered elsewhere, and then handed over.
    @propertyWrapper
    @usableFromInline
    package struct ExecutorBound<Value> {
        @usableFromInline var value: Value
        @usableFromInline var owner: UInt = 0

        package init(wrappedValue: Value) { value = wrappedValue }

        @usableFromInline
        package var wrappedValue: Value {
            @_transparent mutating get {
                CurrentExecutor.claim(&owner)
                return value
            }
            @_transparent set {
                if owner != 0 { CurrentExecutor.claim(&owner) }
                value = newValue
            }
            @_transparent _modify {
                CurrentExecutor.claim(&owner)
                yield &value
            }
        }
    }
#else
    // Even a wrapper without a check makes the optimizer copy large values. This macro of the toolchain expands to nothing.
    @attached(accessor, names: named(willSet))
    package macro ShardOwned() = #externalMacro(module: "ObservationMacros", type: "ObservationIgnoredMacro")
    @attached(accessor, names: named(willSet))
    package macro MemberOwned() = #externalMacro(module: "ObservationMacros", type: "ObservationIgnoredMacro")
#endif
