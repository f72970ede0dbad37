# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Calls the Kubernetes API: api PATH [CURL-OPTION…].
api() {
    local host=$KUBERNETES_SERVICE_HOST
    [[ $host != *:* ]] || host=[$host]
    curl --silent --show-error --fail --retry 5 --max-time 30 --cacert /etc/kubernetes/ca.crt --header @- \
        "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/$1" "${@:2}" <<<"Authorization: Bearer $(</etc/kubernetes/token)"
}
