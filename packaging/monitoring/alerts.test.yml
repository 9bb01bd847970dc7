# Each alert is quiet at first, and then fires once: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - { series: 'clockwise_slots_without_quorum{job="clockwise", instance="a"}', values: "0 0 900 900" }
      - { series: 'clockwise_epoch{job="clockwise", instance="a"}', values: "1x3" }
      - { series: 'clockwise_slots_without_quorum{job="clockwise", instance="new"}', values: "16384x3" }
      - { series: 'clockwise_epoch{job="clockwise", instance="new"}', values: "0x3" }
    alert_rule_test: [{ alertname: ClockwiseNoQuorum, eval_time: 2m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseNoQuorum", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_slots_without_quorum{job="clockwise", instance="a"}', values: "900 900 0 0" }
      - { series: 'clockwise_slots_without_write_quorum{job="clockwise", instance="a"}', values: "900x3" }
    alert_rule_test: [{ alertname: ClockwiseWritesFail, eval_time: 2m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseWritesFail", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_shard_tick_age_seconds{job="clockwise", instance="a", shard="0"}', values: "0.3 6" }
    alert_rule_test: [{ alertname: ClockwiseShardStandsStill, eval_time: 0m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseShardStandsStill", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'up{job="clockwise", instance="a"}', values: "0x3" }
      - { series: 'up{job="clockwise", instance="b"}', values: "1 1 0 0" }
    alert_rule_test: [{ alertname: ClockwiseAllServersDown, eval_time: 2m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseAllServersDown", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_member_state{job="clockwise", instance="a", member="s3", state="down"}', values: "0 1 1 1" }
      - { series: 'clockwise_member_state{job="clockwise", instance="b", member="s3", state="down"}', values: "0 1 1 1" }
      - { series: 'up{job="other", instance="c"}', values: "0x3" }
    alert_rule_test: [{ alertname: ClockwiseServerDown, eval_time: 2m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseServerDown", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_ready{job="clockwise", instance="a"}', values: "1 0x5" }
    alert_rule_test: [{ alertname: ClockwiseNotReady, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseNotReady", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_commands_total{job="clockwise", instance="a", command="set", outcome="done"}', values: "0+9000x20" }
      - { series: 'clockwise_commands_total{job="clockwise", instance="a", command="set", outcome="rejected"}', values: "0x9 0+600x10" }
    alert_rule_test: [{ alertname: ClockwiseRequestsFail, eval_time: 10m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseRequestsFail", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_refused_clients_total{job="clockwise", instance="a"}', values: "4 4 5" }
    alert_rule_test: [{ alertname: ClockwiseClientsRefused, eval_time: 1m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseClientsRefused", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_disk_free_bytes{job="clockwise", instance="a", shard="0"}', values: "2500 1500x5" }
      - { series: 'clockwise_engine{job="clockwise", instance="a", shard="0", number="disk_reserve_bytes"}', values: "1000x6" }
    alert_rule_test: [{ alertname: ClockwiseDiskNearlyFull, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseDiskNearlyFull", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_log_sync_seconds_bucket{job="clockwise", instance="a", le="0.1"}', values: "0+60x9 540x15" }
      - { series: 'clockwise_log_sync_seconds_bucket{job="clockwise", instance="a", le="1"}', values: "0+60x25" }
      - { series: 'clockwise_log_sync_seconds_bucket{job="clockwise", instance="a", le="+Inf"}', values: "0+60x25" }
    alert_rule_test: [{ alertname: ClockwiseDiskSlow, eval_time: 10m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseDiskSlow", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_engine{job="clockwise", instance="a", shard="0", number="damaged_tables"}', values: "0 0" }
      - { series: 'clockwise_recovery{job="clockwise", instance="a", number="damaged_slots"}', values: "0 3" }
    alert_rule_test: [{ alertname: ClockwiseDamage, eval_time: 0m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseDamage", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_fill_slots_waiting{job="clockwise", instance="a", shard="0"}', values: "0 5x10" }
    alert_rule_test: [{ alertname: ClockwiseFillingWaits, eval_time: 10m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseFillingWaits", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_hints_refused_total{job="clockwise", instance="a", shard="0"}', values: "4 4 5" }
    alert_rule_test: [{ alertname: ClockwiseHintsRefused, eval_time: 1m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseHintsRefused", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_oldest_unreplicated_seconds{job="clockwise", instance="a"}', values: "30 4000x10" }
    alert_rule_test: [{ alertname: ClockwiseReplicationLags, eval_time: 10m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseReplicationLags", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_clock_state{job="clockwise", instance="a", state="right"}', values: "1 0 0 0" }
      - { series: 'clockwise_clock_state{job="clockwise", instance="a", state="wrong"}', values: "0 1 1 1" }
    alert_rule_test: [{ alertname: ClockwiseClockWrong, eval_time: 2m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseClockWrong", alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_change_stage_seconds{job="clockwise", instance="a"}', values: "21000 22000" }
    alert_rule_test: [{ alertname: ClockwiseChangeHangs, eval_time: 0m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseChangeHangs", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_last_backup_timestamp_seconds{job="clockwise", instance="a"}', values: "-90000x122" }
      - { series: 'clockwise_last_backup_timestamp_seconds{job="clockwise", instance="b"}', values: "-900000x122" }
    alert_rule_test: [{ alertname: ClockwiseBackupIsOld, eval_time: 61m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseBackupIsOld", alertstate="firing"})
        eval_time: 122m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_feed_lag_seconds{job="clockwise", instance="a", feed="search"}', values: "0 901x6" }
      - { series: 'clockwise_feed_lag_seconds{job="clockwise", instance="b", feed="search"}', values: "901x7" }
    alert_rule_test: [{ alertname: ClockwiseFeedIsBehind, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseFeedIsBehind", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_tls_certificate_expiry_timestamp_seconds{job="clockwise", instance="a", serial="1"}', values: "604900x7" }
    alert_rule_test: [{ alertname: ClockwiseCertificateExpires, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseCertificateExpires", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_ignored_secret_files{job="clockwise", instance="a"}', values: "0 1x5" }
    alert_rule_test: [{ alertname: ClockwiseSecretFileIgnored, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseSecretFileIgnored", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_audit_lost_lines_total{job="clockwise", instance="a", event="command"}', values: "4 4 5" }
    alert_rule_test: [{ alertname: ClockwiseAuditLogLosesLines, eval_time: 1m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseAuditLogLosesLines", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_password_file_changed{job="clockwise", instance="a"}', values: "0 1x15" }
    alert_rule_test: [{ alertname: ClockwisePasswordFileChanged, eval_time: 15m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwisePasswordFileChanged", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_missing_copies{job="clockwise", instance="a"}', values: "0 2x5" }
    alert_rule_test: [{ alertname: ClockwiseCopiesMissing, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseCopiesMissing", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_namespace_used_bytes{job="clockwise", instance="a", name="jobs"}', values: "80 95x5" }
      - { series: 'clockwise_namespace_limit_bytes{job="clockwise", instance="a", name="jobs"}', values: "100x6" }
      - { series: 'clockwise_namespace_used_bytes{job="clockwise", instance="a", name="idle-cache"}', values: "80 95x5" }
      - { series: 'clockwise_namespace_limit_bytes{job="clockwise", instance="a", name="idle-cache"}', values: "100x6" }
      - { series: 'clockwise_namespace_used_bytes{job="clockwise", instance="a", name="cache"}', values: "80 95x5" }
      - { series: 'clockwise_namespace_limit_bytes{job="clockwise", instance="a", name="cache"}', values: "100x6" }
      - { series: 'clockwise_namespace_evicts_any_key{job="clockwise", instance="a", name="idle-cache"}', values: "1x6" }
      - { series: 'clockwise_namespace_evicted_keys_total{job="clockwise", instance="a", name="cache"}', values: "0+9x6" }
    alert_rule_test: [{ alertname: ClockwiseNamespaceNearlyFull, eval_time: 5m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseNamespaceNearlyFull", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ value: 1 }]
  - interval: 1m
    input_series:
      - { series: 'clockwise_namespace_full{job="clockwise", instance="a", name="jobs"}', values: "0 1 1" }
    alert_rule_test: [{ alertname: ClockwiseNamespaceFull, eval_time: 1m }]
    promql_expr_test:
      - expr: count(ALERTS{alertname="ClockwiseNamespaceFull", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ value: 1 }]
