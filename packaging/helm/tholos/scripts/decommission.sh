# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Decommissions the PODS in turn. It can be run again after a failure.
for pod in $PODS; do
    echo "Decommissioning $pod"
    if ! output=$(tholos admin --host "$pod.$DOMAIN" decommission 2>&1) && [[ $output != *'this node has left the cluster'* ]]; then
        echo "$output" >&2
        exit 1
    fi
    # A node that has left cannot join again, so a later pod of this name needs a new volume. The claim lasts as long as its pod.
    api "namespaces/$NAMESPACE/persistentvolumeclaims/data-$pod" --request DELETE --output /dev/null
done
