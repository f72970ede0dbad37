// SPDX-License-Identifier: Apache-2.0

package import BSON

/// A request that knows the variables which depend on its client and its node. Each keeps its value for the whole request.
package protocol SystemVariables {
    /// `$$USER_ROLES`.
    var userRoles: Value { get }
    /// `$$CLUSTER_TIME`.
    var clusterTime: Value { get }
}
