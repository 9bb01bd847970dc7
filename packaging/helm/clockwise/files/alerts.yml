# Alert rules for Prometheus. Give each cluster a scrape job of its own, with `clockwise` in its name.
# docs/operate/monitoring.md explains each alert. Every alert keeps the label `namespace`, by which Kubernetes setups route.
groups:
  - name: clockwise
    rules:
      - alert: ClockwiseNoQuorum
        # A new server that waits to be added has no layout, and says nothing about the cluster.
        expr: max by (namespace, job) (clockwise_slots_without_quorum{job=~".*clockwise.*"} and clockwise_epoch{job=~".*clockwise.*"} > 0) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Up to {{ $value }} slots of {{ $labels.job }} have no quorum"
          description: "Start the servers that `clockwise status` names. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseWritesFail
        expr: >-
          max by (namespace, job) (clockwise_slots_without_write_quorum{job=~".*clockwise.*"}
          - clockwise_slots_without_quorum{job=~".*clockwise.*"}) > 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "Writes to {{ $value }} slots of {{ $labels.job }} fail, because disks are full"
          description: "Enlarge the disks, or delete keys. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseShardStandsStill
        expr: max without (shard) (clockwise_shard_tick_age_seconds{job=~".*clockwise.*"}) > 5
        labels: { severity: critical }
        annotations:
          summary: "A shard of {{ $labels.instance }} does not run"
          description: "Keep the server's log, and restart the server. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseAllServersDown
        expr: max by (namespace, job) (up{job=~".*clockwise.*"}) == 0 or absent(up{job=~".*clockwise.*"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No server of {{ or $labels.job \"Clockwise\" }} answers"
          description: "Start the servers. If they run, check the address and the TLS of the scrape job. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseServerDown
        expr: up{job=~".*clockwise.*"} == 0 or max by (namespace, job, member) (clockwise_member_state{job=~".*clockwise.*", state="down"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.member $labels.instance }} of {{ $labels.job }} is down"
          description: "Start the server. If its disk is lost, run `clockwise rejoin`. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseNotReady
        expr: clockwise_ready{job=~".*clockwise.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} takes no requests"
          description: "Read the reason at /health/ready. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseRequestsFail
        expr: sum without (command, outcome) (rate(clockwise_commands_total{job=~".*clockwise.*", outcome!="done"}[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} requests a second fail at {{ $labels.instance }}"
          description: "Look for servers that are down, slow or full. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseClientsRefused
        expr: increase(clockwise_refused_clients_total{job=~".*clockwise.*"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          description: "Raise max-connections and the limit on open files, or find the client that leaks connections. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseDiskNearlyFull
        expr: >-
          min without (shard) (clockwise_disk_free_bytes{job=~".*clockwise.*"})
          < 2 * max without (shard, number) (clockwise_engine{job=~".*clockwise.*", number="disk_reserve_bytes"})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left"
          description: "Enlarge the disk, delete keys or add servers. If eviction is on, clockwise status says what blocks it. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseCopiesMissing
        expr: max by (namespace, job) (clockwise_missing_copies{job=~".*clockwise.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Every key of {{ $labels.job }} lacks {{ $value }} of its copies"
          description: "Add servers, or lower the replicas with `clockwise cluster plan`. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseNamespaceNearlyFull
        # A cache works at its limit. A scrape without a login knows a cache only by its evictions.
        expr: >-
          max by (namespace, job, name) (clockwise_namespace_used_bytes{job=~".*clockwise.*"}
          / clockwise_namespace_limit_bytes{job=~".*clockwise.*"}) > 0.9
          unless max by (namespace, job, name) (clockwise_namespace_evicts_any_key{job=~".*clockwise.*"}) > 0
          unless max by (namespace, job, name) (increase(clockwise_namespace_evicted_keys_total{job=~".*clockwise.*"}[1h])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The namespace {{ $labels.name }} of {{ $labels.job }} has used {{ $value | humanizePercentage }} of its size limit"
          description: "Delete keys, or raise --max-size with `clockwise namespace set`. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseNamespaceFull
        expr: max by (namespace, job, name) (clockwise_namespace_full{job=~".*clockwise.*"}) > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "The namespace {{ $labels.name }} of {{ $labels.job }} is full, and refuses writes"
          description: "Delete keys, or raise --max-size with `clockwise namespace set`. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseDiskSlow
        expr: histogram_quantile(0.99, rate(clockwise_log_sync_seconds_bucket{job=~".*clockwise.*"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Syncs of {{ $labels.instance }} take {{ $value | humanizeDuration }}"
          description: "Find what else uses the disk, or move the server to a faster disk. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseDamage
        expr: >-
          max without (shard, number) (clockwise_engine{job=~".*clockwise.*", number="damaged_tables"}
          or clockwise_recovery{job=~".*clockwise.*", number="damaged_slots"}) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damage on its disk"
          description: "Let the server rebuild its slots, then replace the disk. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseFillingWaits
        expr: sum without (shard) (clockwise_fill_slots_waiting{job=~".*clockwise.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot rebuild {{ $value }} slots"
          description: "Start the owners that `clockwise status` names. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseHintsRefused
        expr: sum without (shard) (increase(clockwise_hints_refused_total{job=~".*clockwise.*"}[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no room for more hints"
          description: "Start or replace the server that is down, or raise the setting hints. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseReplicationLags
        expr: max by (namespace, job) (clockwise_oldest_unreplicated_seconds{job=~".*clockwise.*"}) > 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An owner in {{ $labels.job }} may lack writes of the last {{ $value | humanizeDuration }}"
          description: "Start or replace the servers that are down, and check the links between servers. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseClockWrong
        expr: clockwise_clock_state{job=~".*clockwise.*", state=~"wrong|apart"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other clocks"
          description: "Run a time service on every machine. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseChangeHangs
        expr: max by (namespace, job) (clockwise_change_stage_seconds{job=~".*clockwise.*"}) > 6 * 3600
        labels: { severity: warning }
        annotations:
          summary: "A change of {{ $labels.job }} has been in one stage for {{ $value | humanizeDuration }}"
          description: "`clockwise cluster status` says why the change waits. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseBackupIsOld
        # A server that was down during the backup has an older time.
        expr: time() - max by (namespace, job) (clockwise_last_backup_timestamp_seconds{job=~".*clockwise.*"}) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has no backup of the last 26 hours"
          description: "Read the log of the last `clockwise backup`, or schedule backups. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseFeedIsBehind
        expr: min by (namespace, job, feed, keyspace) (clockwise_feed_lag_seconds{job=~".*clockwise.*"}) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The change feed {{ $labels.feed }} of {{ $labels.job }} is behind by {{ $value | humanizeDuration }}"
          description: "Start its consumer or the continuous backup, or remove the feed. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseCertificateExpires
        expr: >-
          clockwise_tls_certificate_expiry_timestamp_seconds{job=~".*clockwise.*"} - time() < 7 * 86400
          or clockwise_tls_problems{job=~".*clockwise.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week, or its TLS files cannot be used"
          description: "Replace the files. `clockwise status` names the problem. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseSecretFileIgnored
        expr: clockwise_ignored_secret_files{job=~".*clockwise.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use a file with a cluster secret"
          description: "Repair the file before the server restarts. The log names the file. See docs/operate/monitoring.md#alerts."
      - alert: ClockwisePasswordFileChanged
        expr: clockwise_password_file_changed{job=~".*clockwise.*"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} will take another password at its next restart"
          description: "Restart the servers one at a time, or put the old password back. See docs/operate/monitoring.md#alerts."
      - alert: ClockwiseAuditLogLosesLines
        expr: sum without (event) (increase(clockwise_audit_lost_lines_total{job=~".*clockwise.*"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The audit log of {{ $labels.instance }} loses lines"
          description: "Make room on the disk of the audit log. See docs/operate/monitoring.md#alerts."
