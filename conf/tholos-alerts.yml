# SPDX-License-Identifier: Apache-2.0
# Prometheus alert rules for Tholos. Add this file to rule_files, and put "tholos" into the name of each cluster's scrape job.
# `tholos admin doctor` on the alert's instance describes most of these problems in more detail.
# Each runbook names a section of the manual, which the package installs in /usr/share/doc/tholos.
groups:
  - name: tholos
    rules:
      - alert: TholosNodeDown
        expr: up{job=~".*tholos.*"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: "Start the node. If it is running, check the network and the scrape's login."
          runbook: "See 'When a node is down' in docs/cluster.md."

      - alert: TholosPeerDown
        expr: count by (job, peer, peer_host_id) (tholos_peer_up == 0)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Node {{ $labels.peer }} is down for {{ $value }} of its peers."
          description: "Start it, or check the network. If it is lost for good, run 'tholos admin removenode {{ $labels.peer_host_id }}'."
          runbook: "See 'When a node is down' in docs/cluster.md."

      - alert: TholosClockOffset
        expr: abs(tholos_clock_offset_seconds) > 0.5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other nodes' by {{ $value | humanizeDuration }}."
          description: "Synchronize it with NTP. Until then, CQL writes may hide later ones, and TTLs end at different times."
          runbook: "See 'A wrong clock' in docs/troubleshooting.md."

      - alert: TholosDiskFilling
        expr: |
          tholos_disk_free_bytes / tholos_disk_size_bytes < 0.1
          or
          tholos_disk_free_bytes / tholos_disk_size_bytes < 0.4 and predict_linear(tholos_disk_free_bytes[6h], 24 * 3600) < 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling: {{ $value | humanizePercentage }} is free."
          description: "Enlarge the disk, delete snapshots ('tholos admin listsnapshots'), or add nodes."
          runbook: "See 'Free disk space' in docs/monitoring.md."

      - alert: TholosDiskFull
        expr: tholos_disk_full == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so the node refuses writes."
          description: "Enlarge the disk, or delete snapshots ('tholos admin listsnapshots'). Writes resume by themselves."
          runbook: "See 'Free disk space' in docs/monitoring.md."

      - alert: TholosCompactionBehind
        expr: avg_over_time(tholos_compaction_backlog_ratio[10m]) >= 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Compaction is behind on {{ $labels.instance }}, so writes are being delayed."
          description: "See 'tholos admin compactionstats'. Raise the limit with setcompactionthroughput, write less, or add nodes."
          runbook: "See 'Alerts' in docs/troubleshooting.md."

      - alert: TholosRepairOverdue
        expr: tholos_repair_overdue_ranges > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Repair is overdue for {{ $value }} token ranges of {{ $labels.instance }}."
          description: "Bring all nodes up, then run 'tholos admin repair' on this node."
          runbook: "See 'How a node catches up' in docs/cluster.md."

      - alert: TholosTombstonesHeld
        expr: tholos_tombstones_held_bytes > 100 * 1024 * 1024
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps tombstones past gc_grace_seconds for a replica that was down."
          description: "Start or remove the nodes that are down, then run 'tholos admin repair' on this node."
          runbook: "See 'When a node is down' in docs/cluster.md."

      - alert: TholosDamageFound
        expr: tholos_sstables_damaged > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has found damaged SSTables."
          description: "Check the disk. 'tholos admin doctor' names the tables to scrub; in a cluster, repair them afterwards."
          runbook: "See 'Damaged SSTables' in docs/troubleshooting.md."

      - alert: TholosStorageFailing
        expr: tholos_commit_log_failed_shards + tholos_background_failing_shards > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The commit log, flushes or compactions fail on {{ $labels.instance }}."
          description: "The node's log has the cause. Fix the disk; the node keeps trying to write."
          runbook: "See 'A bad disk' in docs/troubleshooting.md."

      - alert: TholosSchemaDisagreement
        expr: tholos_peers_schema_disagreeing > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has another schema version than {{ $value }} of its peers."
          description: "'tholos admin describecluster' shows the versions. Read the log of the node that differs, and restart it."
          runbook: "See 'Schema changes' in docs/cluster.md."

      # A short-lived certificate is overdue only in the last quarter of its life.
      - alert: TholosCertificateExpiring
        expr: >-
          tholos_certificate_expiry_timestamp_seconds - time() < 30 * 24 * 3600
          unless tholos_certificate_warning_timestamp_seconds > time()
        labels:
          severity: warning
        annotations:
          summary: "A certificate in {{ $labels.setting }} of {{ $labels.instance }} expires soon, or has expired."
          description: "'tholos admin doctor' names it. Replace it in that file, which the node reloads within a minute."
          runbook: "See 'Renew certificates' in docs/security.md."

      # Only the node that served a backup knows of it, and may be down by now. 26 hours suit a daily backup.
      - alert: TholosBackupOld
        expr: time() - (max by (job) (max_over_time(tholos_last_backup_timestamp_seconds[26h])) > 0) > 26 * 3600
        labels:
          severity: warning
        annotations:
          summary: "The last complete backup began {{ $value | humanizeDuration }} ago."
          description: "Read the output of the job that runs 'tholos admin backup', and run it again."
          runbook: "See 'Every night' in docs/backup.md."

      # It ends after a day, so that a backup whose following was stopped on purpose does not alert for ever.
      - alert: TholosBackupBehind
        expr: time() - (max by (job) (max_over_time(tholos_followed_backup_timestamp_seconds[1d])) > 0) > 120 < 86400
        labels:
          severity: warning
        annotations:
          summary: "The followed backup lacks the writes of the last {{ $value | humanizeDuration }}."
          description: "Read the output of 'tholos admin backup --follow', and run it again if it has stopped."
          runbook: "See 'Follow the history' in docs/backup.md."

      - alert: TholosBackupMissing
        expr: max by (job) (tholos_last_backup_timestamp_seconds) == 0
        for: 26h
        labels:
          severity: warning
        annotations:
          summary: "No node knows of a backup of all keyspaces."
          description: "Schedule 'tholos admin backup'. If you back up in another way, remove this rule."
          runbook: "See 'Every night' in docs/backup.md."

      # One burst of errors stays in the rate for 5 minutes, so the alert waits longer than that.
      - alert: TholosRequestsFailing
        expr: |
          sum by (job, instance, protocol) (rate(tholos_request_errors_total{error=~"unavailable|timeout|server"}[5m]))
          / sum by (job, instance, protocol) (rate(tholos_requests_total[5m])) > 0.01
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.protocol }} requests to {{ $labels.instance }} fail."
          description: "Run 'tholos admin doctor' on all nodes, since the cause may be on another replica."
          runbook: "See 'Failing or slow requests' in docs/troubleshooting.md."

      # Drivers retry these requests, so a few do no harm.
      - alert: TholosRequestsRefused
        expr: |
          sum by (job, instance, protocol) (rate(tholos_request_errors_total{error="overloaded"}[5m]))
          / sum by (job, instance, protocol) (rate(tholos_requests_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.protocol }} requests to {{ $labels.instance }} are refused."
          description: "'tholos admin listrefusals' shows who was refused, and why. Lower the load, raise the limit, or add nodes."
          runbook: "See 'Failing or slow requests' in docs/troubleshooting.md."

      # Scans and aggregations are long by design, and the getMore of a change stream waits for events.
      - alert: TholosRequestsSlow
        expr: |
          histogram_quantile(0.99, rate(tholos_request_duration_seconds_bucket{
            operation=~"read|serial_read|write|conditional_write|find|insert|update|delete|findAndModify"}[5m])) > 0.5
          and rate(tholos_requests_total[5m]) >= 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The p99 latency of {{ $labels.operation }} on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          description: "Look at system_views.slow_queries, 'tholos admin toppartitions' and 'tholos admin tpstats'."
          runbook: "See 'Failing or slow requests' in docs/troubleshooting.md."
