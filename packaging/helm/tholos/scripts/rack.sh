# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Writes the rackdc_file from a label of the pod's machine.
description=$(api "nodes/$MACHINE")
rack=rack1
[[ ! $description =~ \""$ZONE_LABEL"\":\ *\"([^\"]+)\" ]] || rack=${BASH_REMATCH[1]}
printf 'dc=%s\nrack=%s\n' "$DATA_CENTER" "$rack" | tee /tmp/rackdc.properties
