# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Backs the cluster up through the first of the PODS that is ready. At quorum, that works while a node is down.
# After a failure, the next pod resumes the same backup.
address=${DESTINATION%/}/$(date -u +%Y%m%dT%H%M%SZ)
for pod in $PODS; do
    curl --silent --fail --max-time 5 --noproxy '*' --output /dev/null "http://$pod.$DOMAIN:7780/ready" || continue
    tholos admin --host "$pod.$DOMAIN" backup --consistency quorum "$address" && exit
done
echo 'The backup failed: each node was not ready, or gave an error above' >&2
exit 1
