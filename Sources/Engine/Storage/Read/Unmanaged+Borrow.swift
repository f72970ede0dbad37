// SPDX-License-Identifier: Apache-2.0

extension Unmanaged {
    /// Uses the object without counting a reference. Something else must keep it alive during the call.
    @inline(__always)
    func borrow<Value, Failure>(_ body: (Instance) throws(Failure) -> Value) throws(Failure) -> Value {
        // The standard library's method would lose the type of the error.
        let result: Result<Value, Failure> = _withUnsafeGuaranteedRef { object in
            do throws(Failure) { return .success(try body(object)) } catch { return .failure(error) }
        }
        switch consume result {
        case .success(let value): return value
        case .failure(let error): throw error
        }
    }
}
