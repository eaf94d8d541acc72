# promtool test rules alerts_test.yaml (the test `alerts` of tests/integration runs it).
# Each case names ALL alerts that fire at a moment, so that every case also tests that the others are silent.
# The first case is a healthy link with two daemons; the others take its series (*name) and change some.
rule_files:
  - ../files/alerts.yaml

evaluation_interval: 30s

tests:

  - name: a healthy link is silent
    interval: 30s
    input_series: [
      &missed { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: '0x240' },
      &oldest { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0x240' },
      &mismatched { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr"}', values: '0x240' },
      &surplus { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '0x240' },
      &verdicts { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x240' },
      &no_verdicts { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="unknown"}', values: '0x240' },
      &is_standby { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: '1x240' },
      &is_primary { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: '0x240' },
      &leader { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x240' },
      &paused { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x240' },
      &lag { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x240' },
      &headroom { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x240' },
      &primary_reachable { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary"}', values: '1x240' },
      &standby_reachable { series: 'etcd_sync_monitor_reachable{namespace="dr",side="standby"}', values: '1x240' },
      &role_a { series: 'etcd_sync_role{namespace="dr",role="leader",pod="a"}', values: '1x240' },
      &role_b { series: 'etcd_sync_role{namespace="dr",role="leader",pod="b"}', values: '0x240' },
      &paused_a { series: 'etcd_sync_paused{namespace="dr",pod="a"}', values: '0x240' },
      &paused_b { series: 'etcd_sync_paused{namespace="dr",pod="b"}', values: '0x240' },
      &vanishing_a { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="a"}', values: '0x240' },
      &vanishing_b { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="b"}', values: '0x240' },
      &replays_a { series: 'etcd_sync_replays_total{namespace="dr",pod="a"}', values: '7x240' },
      &replays_b { series: 'etcd_sync_replays_total{namespace="dr",pod="b"}', values: '0x240' },
      &valid { series: 'etcd_sync_certificate_expiry_timestamp_seconds{namespace="dr",side="primary",pod="a"}', values: '2000000x240' },
      &valid_b { series: 'etcd_sync_certificate_expiry_timestamp_seconds{namespace="dr",side="standby",pod="b"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_certificate_expiry_timestamp_seconds{namespace="dr",side="primary",pod="other"}', values: '2000000x240' },
      { series: 'etcd_sync_monitor_members_agree{namespace="dr",side="primary"}', values: '1x240' },
      { series: 'etcd_sync_monitor_members_agree{namespace="dr",side="standby"}', values: 'NaN+0x240' },
    ]
    promql_expr_test:
      - expr: &firing sum by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - { expr: *firing, eval_time: 2h, exp_samples: [] }

  - name: an idle primary, whose history headroom is infinite, is silent
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: 'Inf+0x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }

  - name: with nothing known yet all are silent, except for the missing verdict
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0x240' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: 'NaN+0x240' },
      *no_verdicts, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - { expr: *firing, eval_time: 30m, exp_samples: [{ labels: '{alertname="EtcdSyncNoVerdict"}', value: 1 }] }

  - name: values that only a replica without leadership lacks are silent
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_leader{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }

  - name: a promoted standby is silent, whatever the state of the old primary
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0x20 0+30x220' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '0x20 4x220' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 10x220' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="unknown"}', values: '0x20 0+0.5x220' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: '1x20 0x220' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: '0x20 1x220' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x20 0x220' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x20 1x220' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x20 0+30x220' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x20 0x220' },
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary"}', values: '1x20 0x220' },
      { series: 'etcd_sync_paused{namespace="dr",pod="a"}', values: '0x20 1x220' },
      { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="a"}', values: '0x20 3x220' },
      { series: 'etcd_sync_replays_total{namespace="dr",pod="a"}', values: '0+60x240' },
      { series: 'etcd_sync_certificate_expiry_timestamp_seconds{namespace="dr",side="primary",pod="a"}', values: '1210000x240' },
      { series: 'kube_cronjob_status_last_schedule_time{namespace="dr",cronjob="etcd-sync-drill"}', values: '100x240' },
      { series: 'kube_cronjob_created{namespace="dr",cronjob="etcd-sync-drill"}', values: '-700000x240' },
      *missed, *mismatched, *standby_reachable, *role_a, *role_b, *paused_b, *vanishing_b, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 12m, exp_samples: [] }
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - { expr: *firing, eval_time: 2h, exp_samples: [] }

  - name: a promoted standby is silent, when the synchronizer is gone
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0x20 0+30x220' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '0x20 4x220' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 10x220' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="unknown"}', values: '0x20 0+0.5x220' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: '1x20 0x220' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: '0x20 1x220' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x20 0x220' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x20 1x220' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x20 0+30x220' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x20 0x220' },
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary"}', values: '1x20 0x220' },
      { series: 'etcd_sync_certificate_expiry_timestamp_seconds{namespace="dr",side="primary",pod="a"}', values: '1210000x240' },
      { series: 'kube_cronjob_status_last_schedule_time{namespace="dr",cronjob="etcd-sync-drill"}', values: '100x240' },
      { series: 'kube_cronjob_created{namespace="dr",cronjob="etcd-sync-drill"}', values: '-700000x240' },
      *missed, *mismatched, *standby_reachable,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }

  - name: short trouble is silent
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: '0x20 0+30x9 0x221' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0x20 0+30x9 0x221' },
      { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr"}', values: '0x20 1x9 0x221' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '0x20 1x9 0x221' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 10x12 10+0.5x207' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x20 0x3 1x217' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x20 1x3 0x217' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x20 100x3 0.1x217' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x20 30 400x219' },
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary"}', values: '1x20 0x3 1x217' },
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="standby"}', values: '1x20 0x3 1x217' },
      { series: 'etcd_sync_paused{namespace="dr",pod="a"}', values: '0x20 1x3 0x217' },
      { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="a"}', values: '0x20 1x15 0x225' },
      { series: 'etcd_sync_replays_total{namespace="dr",pod="a"}', values: '0x20 600x220' },
      *no_verdicts, *is_standby, *is_primary, *role_a, *role_b, *paused_b, *vanishing_b, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [] }
      - { expr: *firing, eval_time: 15m, exp_samples: [] }
      - { expr: *firing, eval_time: 18m, exp_samples: [] }
      - { expr: *firing, eval_time: 20m, exp_samples: [] }
      - { expr: *firing, eval_time: 30m, exp_samples: [] }

  - name: missed keys
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: '0+30x240' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0+30x240' },
      *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused, *lag, *headroom,
      *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="EtcdSyncMissedKeys"}', value: 1 }] }
      - { expr: *firing, eval_time: 2h, exp_samples: [{ labels: '{alertname="EtcdSyncMissedKeys"}', value: 1 }] }

  - name: missed keys keep firing when the comparisons fail, and after a promotion
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: '0+30x240' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0+30x240' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '1x240' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: '1x100 0x140' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: '0x100 1x140' },
      *mismatched, *surplus, *no_verdicts, *leader, *paused, *lag, *headroom, *primary_reachable,
      *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 30m, exp_samples: [{ labels: '{alertname="EtcdSyncMissedKeys"}', value: 1 }, { labels: '{alertname="EtcdSyncNoVerdict"}', value: 1 }] }
      - { expr: *firing, eval_time: 90m, exp_samples: [{ labels: '{alertname="EtcdSyncMissedKeys"}', value: 1 }] }

  - name: mismatched keys
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0+30x240' },
      { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr"}', values: '2x240' },
      *missed, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused, *lag, *headroom,
      *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 6m, exp_samples: [{ labels: '{alertname="EtcdSyncMismatchedKeys"}', value: 1 }] }

  - name: surplus keys only
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '0+30x240' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '2x240' },
      *missed, *mismatched, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused, *lag, *headroom,
      *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 15m, exp_samples: [] }
      - { expr: *firing, eval_time: 22m, exp_samples: [{ labels: '{alertname="EtcdSyncSurplusKeys"}', value: 1 }] }

  - name: comparisons that fail
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 10x220' },
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="unknown"}', values: '0x20 0+0.5x220' },
      *missed, *oldest, *mismatched, *surplus, *is_standby, *is_primary, *leader, *paused, *lag, *headroom,
      *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 20m, exp_samples: [] }
      - { expr: *firing, eval_time: 27m, exp_samples: [{ labels: '{alertname="EtcdSyncNoVerdict"}', value: 1 }] }

  - name: comparisons that do not end
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 10x220' },
      *missed, *oldest, *mismatched, *surplus, *no_verdicts, *is_standby, *is_primary, *leader, *paused, *lag,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 27m, exp_samples: [{ labels: '{alertname="EtcdSyncNoVerdict"}', value: 1 }] }

  - name: a monitor that restarts has its verdicts
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_checks_total{namespace="dr",depth="keys",verdict="consistent"}', values: '0+0.5x20 0+0.5x20 0+0.5x20 0+0.5x20 0+0.5x20' },
      *missed, *oldest, *mismatched, *surplus, *no_verdicts, *is_standby, *is_primary, *leader, *paused, *lag,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 15m, exp_samples: [] }
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - { expr: *firing, eval_time: 45m, exp_samples: [] }

  - name: no leader
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x20 0x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *paused, *lag,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncNoLeader"}', value: 1 }] }

  - name: paused, as the monitor reports it
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x20 1x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *lag,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncPaused"}', value: 1 }] }

  - name: paused, as only the daemon reports it
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_paused{namespace="dr",pod="a"}', values: '0x20 1x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *lag,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncPaused"}', value: 1 }] }

  - name: lag
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x20 70x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncLag"}', value: 1 }] }

  - name: history runs out
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x20 90x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 10m30s, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="EtcdSyncHistoryHeadroom"}', value: 1 }] }

  - name: keys that keep vanishing
    interval: 30s
    input_series: [
      { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="a"}', values: '0x20 2x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 20m, exp_samples: [] }
      - { expr: *firing, eval_time: 21m, exp_samples: [{ labels: '{alertname="EtcdSyncReplayLoop"}', value: 1 }] }

  - name: keys that vanished while another replica led
    interval: 30s
    input_series: [
      { series: 'etcd_sync_vanishing_keys{namespace="dr",pod="b"}', values: '0x20 2x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 21m, exp_samples: [] }
      - { expr: *firing, eval_time: 2h, exp_samples: [] }

  - name: a high rate of replays, over restarts of the daemon
    interval: 30s
    input_series: [
      { series: 'etcd_sync_replays_total{namespace="dr",pod="a"}', values: '0+60x60 0+60x60 0+60x60 0+60x57' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - { expr: *firing, eval_time: 25m, exp_samples: [{ labels: '{alertname="EtcdSyncReplayLoop"}', value: 1 }] }
      - { expr: *firing, eval_time: 45m, exp_samples: [{ labels: '{alertname="EtcdSyncReplayLoop"}', value: 1 }] }
      - { expr: *firing, eval_time: 1h30m, exp_samples: [{ labels: '{alertname="EtcdSyncReplayLoop"}', value: 1 }] }

  - name: the primary does not answer
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary"}', values: '1x20 0x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b,
      *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncPrimaryUnreachable"}', value: 1 }] }

  - name: the standby does not answer, so that its role is not known either
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_role{namespace="dr",role="standby"}', values: '1x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_role{namespace="dr",role="primary"}', values: '0x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '1x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '0x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '0.1x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '400x20 NaN+0x220' },
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="standby"}', values: '1x20 0x220' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *primary_reachable, *role_a, *role_b,
      *paused_a, *paused_b, *vanishing_a, *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 11m, exp_samples: [] }
      - { expr: *firing, eval_time: 13m, exp_samples: [{ labels: '{alertname="EtcdSyncStandbyUnreachable"}', value: 1 }] }

  - name: one monitor of two cannot reach the primary
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_reachable{namespace="dr",side="primary",pod="other"}', values: '0x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }

  - name: one monitor reports problems, and the values of another are unknown
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr"}', values: '600x240' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr"}', values: '600x240' },
      { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr"}', values: '2x240' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr"}', values: '2x240' },
      { series: 'etcd_sync_monitor_leader{namespace="dr"}', values: '0x240' },
      { series: 'etcd_sync_monitor_paused{namespace="dr"}', values: '1x240' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr"}', values: '100x240' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr"}', values: '90x240' },
      { series: 'etcd_sync_monitor_oldest_missed_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_oldest_difference_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_mismatched_keys{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_surplus_keys{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_leader{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_paused{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_lag_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr",pod="other"}', values: 'NaN+0x240' },
      { series: 'etcd_sync_monitor_history_headroom_seconds{namespace="dr",pod="third"}', values: 'Inf+0x240' },
      *verdicts, *no_verdicts, *is_standby, *is_primary, *primary_reachable, *standby_reachable, *role_a, *role_b,
      *paused_a, *paused_b, *vanishing_a, *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 30m, exp_samples: [{ labels: '{alertname="EtcdSyncPaused"}', value: 1 }, { labels: '{alertname="EtcdSyncHistoryHeadroom"}', value: 1 }, { labels: '{alertname="EtcdSyncLag"}', value: 1 }, { labels: '{alertname="EtcdSyncMismatchedKeys"}', value: 1 }, { labels: '{alertname="EtcdSyncMissedKeys"}', value: 1 }, { labels: '{alertname="EtcdSyncNoLeader"}', value: 1 }, { labels: '{alertname="EtcdSyncSurplusKeys"}', value: 1 }] }

  - name: the monitor is not scraped
    interval: 30s
    input_series: [
      *role_a, *role_b, *paused_a, *paused_b, *vanishing_a, *vanishing_b, *replays_a, *replays_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="EtcdSyncMonitorAbsent"}', value: 1 }] }

  - name: the daemon is not scraped
    interval: 30s
    input_series: [
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="EtcdSyncDaemonAbsent"}', value: 1 }] }

  - name: a client certificate ends within two weeks
    interval: 30s
    input_series: [
      { series: 'etcd_sync_certificate_expiry_timestamp_seconds{namespace="dr",side="standby",pod="a"}', values: '1210000x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b, *valid, *valid_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }
      - { expr: *firing, eval_time: 2h, exp_samples: [{ labels: '{alertname="EtcdSyncCertificateExpires"}', value: 1 }] }

  - name: the members of an etcd disagree
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_members_agree{namespace="dr",side="primary"}', values: 'NaN+0x20 0x100 1x120' },
      { series: 'etcd_sync_monitor_members_agree{namespace="dr",side="standby"}', values: '1x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b, *valid, *valid_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 10m, exp_samples: [] }
      - { expr: *firing, eval_time: 12m, exp_samples: [{ labels: '{alertname="EtcdSyncMembersDisagree"}', value: 1 }] }
      - { expr: *firing, eval_time: 90m, exp_samples: [] }

  - name: the monitor's own certificate ends within two weeks
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_certificate_expiry_timestamp_seconds{namespace="dr",side="primary",pod="other"}', values: '1210000x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b, *valid, *valid_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 1h, exp_samples: [] }
      - { expr: *firing, eval_time: 2h, exp_samples: [{ labels: '{alertname="EtcdSyncCertificateExpires"}', value: 1 }] }

  - name: a drill that succeeds is silent, one that fails fires
    interval: 30s
    input_series: [
      { series: 'kube_cronjob_status_last_schedule_time{namespace="dr",cronjob="etcd-sync-drill"}', values: '100x120 4000x130' },
      { series: 'kube_cronjob_status_last_successful_time{namespace="dr",cronjob="etcd-sync-drill"}', values: '160x250' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b, *valid, *valid_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 55m, exp_samples: [] }
      - { expr: *firing, eval_time: 119m, exp_samples: [] }
      - { expr: *firing, eval_time: 122m, exp_samples: [{ labels: '{alertname="EtcdSyncDrillFails"}', value: 1 }] }

  - name: a job that has not succeeded for days fires, whether it ever succeeded or not
    interval: 30s
    input_series: [
      { series: 'kube_cronjob_created{namespace="dr",cronjob="etcd-sync-drill"}', values: '-700000x240' },
      { series: 'kube_cronjob_created{namespace="dr",cronjob="etcd-sync-renew"}', values: '-900000x240' },
      { series: 'kube_cronjob_status_last_successful_time{namespace="dr",cronjob="etcd-sync-renew"}', values: '-600000x240' },
      *missed, *oldest, *mismatched, *surplus, *verdicts, *no_verdicts, *is_standby, *is_primary, *leader, *paused,
      *lag, *headroom, *primary_reachable, *standby_reachable, *role_a, *role_b, *paused_a, *paused_b, *vanishing_a,
      *vanishing_b, *replays_a, *replays_b, *valid, *valid_b,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - { expr: *firing, eval_time: 90m, exp_samples: [{ labels: '{alertname="EtcdSyncJobStopped"}', value: 1 }] }

  - name: a kind that stays paused fires
    interval: 30s
    input_series: [
      { series: 'etcd_sync_paused_kinds{namespace="dr",pod="a"}', values: '1x60 0x180' },
      *verdicts, *is_standby, *is_primary, *leader, *role_a,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 10m, exp_samples: [] }
      - { expr: *firing, eval_time: 20m, exp_samples: [{ labels: '{alertname="EtcdSyncPausedKinds"}', value: 1 }] }
      - { expr: *firing, eval_time: 40m, exp_samples: [] }

  - name: a full undo log fires at once
    interval: 30s
    input_series: [
      { series: 'etcd_sync_undo_log_full{namespace="dr",pod="a"}', values: '0x19 1x20 0x180' },
      *verdicts, *is_standby, *is_primary, *leader, *role_a,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - { expr: *firing, eval_time: 11m, exp_samples: [{ labels: '{alertname="EtcdSyncUndoLogFull"}', value: 1 }] }
      - { expr: *firing, eval_time: 30m, exp_samples: [] }

  - name: a pair that is not protected fires, with its state and its sites
    interval: 30s
    input_series: [
      { series: 'etcd_sync_monitor_protected{namespace="dr"}', values: '1x19 0x220' },
      { series: 'etcd_sync_monitor_pair_info{namespace="dr",state="replicating",source="site-a",target="site-b"}', values: '1x240' },
      *verdicts, *is_standby, *is_primary, *leader, *role_a,
    ]
    promql_expr_test:
      - { expr: *firing, eval_time: 15m, exp_samples: [] }
      - { expr: *firing, eval_time: 25m, exp_samples: [{ labels: '{alertname="EtcdSyncNotProtected"}', value: 1 }] }
    alert_rule_test:
      - alertname: EtcdSyncNotProtected
        eval_time: 25m
        exp_alerts:
          - exp_labels: { namespace: dr, severity: warning }
            exp_annotations:
              runbook_url: docs/metrics.md#etcdsyncnotprotected
              summary: >-
                [replicating: site-a to site-b] The pair is not protected, so a disaster now could lose data or leave no
                cluster to take over.
              description: >-
                The summary begins with the state, such as two-primaries or promoted. Run etcd-sync status, which explains
                it and prints the next command. The other alerts of this pair give the details of some states.
