# SPDX-License-Identifier: Apache-2.0
# For `promtool test rules`: the node "bad" has every problem, and "good" has none.
rule_files:
  - ../../../../conf/tholos-alerts.yml
evaluation_interval: 5m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="tholos", instance="bad"}', values: 0x90}
      - {series: 'up{job="tholos-eu", instance="bad"}', values: 0x90}
      - {series: 'up{job="web", instance="good"}', values: 0x90}
      - {series: 'up{job="tholos", instance="good"}', values: 1x90}
      - {series: 'tholos_peer_up{instance="good", peer="bad"}', values: 0x90}
      - {series: 'tholos_peer_up{instance="bad", peer="good"}', values: 1x90}
      - {series: 'tholos_clock_offset_seconds{instance="bad"}', values: -3x90}
      - {series: 'tholos_clock_offset_seconds{instance="good"}', values: 0.02x90}
      - {series: 'tholos_disk_size_bytes{instance="bad"}', values: 1000x90}
      - {series: 'tholos_disk_free_bytes{instance="bad"}', values: 50x90}
      - {series: 'tholos_disk_size_bytes{instance="growing"}', values: 1000x90}
      - {series: 'tholos_disk_free_bytes{instance="growing"}', values: 390-1x90}
      - {series: 'tholos_disk_size_bytes{instance="good"}', values: 1000x90}
      - {series: 'tholos_disk_free_bytes{instance="good"}', values: 300x90}
      - {series: 'tholos_disk_full{instance="bad"}', values: 1x90}
      - {series: 'tholos_disk_full{instance="good"}', values: 0x90}
      - {series: 'tholos_compaction_backlog_ratio{instance="bad"}', values: 0.6x90}
      - {series: 'tholos_compaction_backlog_ratio{instance="good"}', values: 0.2x90}
      - {series: 'tholos_repair_overdue_ranges{instance="bad"}', values: 4x90}
      - {series: 'tholos_repair_overdue_ranges{instance="good"}', values: 0x60 4x30}
      - {series: 'tholos_tombstones_held_bytes{instance="bad"}', values: 200000000x90}
      - {series: 'tholos_tombstones_held_bytes{instance="good"}', values: 4000x90}
      - {series: 'tholos_certificate_expiry_timestamp_seconds{instance="bad"}', values: 2592000x90}
      - {series: 'tholos_certificate_expiry_timestamp_seconds{instance="good"}', values: 2600000x90}
      - {series: 'tholos_certificate_warning_timestamp_seconds{instance="bad"}', values: 0x90}
      - {series: 'tholos_certificate_expiry_timestamp_seconds{instance="short-lived"}', values: 518400x90}
      - {series: 'tholos_certificate_warning_timestamp_seconds{instance="short-lived"}', values: 388800x90}
      - {series: 'tholos_sstables_damaged{instance="bad"}', values: 1x90}
      - {series: 'tholos_sstables_damaged{instance="good"}', values: 0x90}
      - {series: 'tholos_commit_log_failed_shards{instance="bad"}', values: 0x90}
      - {series: 'tholos_background_failing_shards{instance="bad"}', values: 1x90}
      - {series: 'tholos_peers_schema_disagreeing{instance="bad"}', values: 2x90}
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - {labels: '{alertname="TholosNodeDown", instance="bad"}', value: 2}
          - {labels: '{alertname="TholosPeerDown", peer="bad"}', value: 1}
          - {labels: '{alertname="TholosDiskFilling", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosDiskFilling", instance="growing"}', value: 1}
          - {labels: '{alertname="TholosClockOffset", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosDiskFull", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosCompactionBehind", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosRepairOverdue", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosTombstonesHeld", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosCertificateExpiring", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosDamageFound", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosStorageFailing", instance="bad"}', value: 1}
          - {labels: '{alertname="TholosSchemaDisagreement", instance="bad"}', value: 1}
  - interval: 5m
    input_series:
      - {series: 'tholos_last_backup_timestamp_seconds{job="old"}', values: 60x330}
      - {series: 'tholos_last_backup_timestamp_seconds{job="never"}', values: 0x330}
      - {series: 'tholos_last_backup_timestamp_seconds{job="good", instance="other"}', values: 60x330}
      - {series: 'tholos_last_backup_timestamp_seconds{job="good", instance="gone"}', values: 0x290 86400x10}
      - {series: 'tholos_followed_backup_timestamp_seconds{job="good"}', values: 0+300x330}
      - {series: 'tholos_followed_backup_timestamp_seconds{job="never"}', values: 0x330}
      - {series: 'tholos_followed_backup_timestamp_seconds{job="old"}', values: 60x330}
      - {series: 'tholos_followed_backup_timestamp_seconds{job="behind"}', values: 0+300x320 96000x10}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 27h
        exp_samples:
          - {labels: '{alertname="TholosBackupOld", job="old"}', value: 1}
          - {labels: '{alertname="TholosBackupBehind", job="behind"}', value: 1}
          - {labels: '{alertname="TholosBackupMissing", job="never"}', value: 1}
  # Each instance is named after what happens to its requests.
  - interval: 1m
    input_series:
      - {series: 'tholos_requests_total{instance="timeouts"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="timeouts", error="timeout"}', values: 0+20x30}
      - {series: 'tholos_requests_total{instance="outage"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="outage", error="unavailable"}', values: 0+20x30}
      - {series: 'tholos_requests_total{instance="faults"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="faults", error="server"}', values: 0+20x30}
      - {series: 'tholos_requests_total{instance="few-timeouts"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="few-timeouts", error="timeout"}', values: 0+5x30}
      - {series: 'tholos_requests_total{instance="burst"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="burst", error="timeout"}', values: 0x17 900x12}
      - {series: 'tholos_requests_total{instance="typos"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="typos", error="invalid"}', values: 0+500x30}
      - {series: 'tholos_requests_total{instance="flood"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="flood", error="overloaded"}', values: 0+60x30}
      - {series: 'tholos_requests_total{instance="few-refusals"}', values: 0+1000x30}
      - {series: 'tholos_request_errors_total{instance="few-refusals", error="overloaded"}', values: 0+40x30}
      - {series: 'tholos_requests_total{instance="slow", operation="find"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="slow", operation="find", le="0.5"}', values: 0+970x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="slow", operation="find", le="1"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="slow", operation="find", le="+Inf"}', values: 0+1000x30}
      - {series: 'tholos_requests_total{instance="fast", operation="find"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="fast", operation="find", le="0.5"}', values: 0+995x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="fast", operation="find", le="1"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="fast", operation="find", le="+Inf"}', values: 0+1000x30}
      - {series: 'tholos_requests_total{instance="tail", operation="getMore"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="tail", operation="getMore", le="0.5"}', values: 0+0x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="tail", operation="getMore", le="1"}', values: 0+1000x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="tail", operation="getMore", le="+Inf"}', values: 0+1000x30}
      - {series: 'tholos_requests_total{instance="rare", operation="find"}', values: 0+10x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="rare", operation="find", le="0.5"}', values: 0+0x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="rare", operation="find", le="1"}', values: 0+10x30}
      - {series: 'tholos_request_duration_seconds_bucket{instance="rare", operation="find", le="+Inf"}', values: 0+10x30}
    promql_expr_test:
      - expr: count by (alertname, instance) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="TholosRequestsFailing", instance="timeouts"}', value: 1}
          - {labels: '{alertname="TholosRequestsFailing", instance="outage"}', value: 1}
          - {labels: '{alertname="TholosRequestsFailing", instance="faults"}', value: 1}
          - {labels: '{alertname="TholosRequestsRefused", instance="flood"}', value: 1}
          - {labels: '{alertname="TholosRequestsSlow", instance="slow"}', value: 1}
