# promtool test rules docs/monitoring/alerts_test.yml
# Each test lists all alerts that fire after ten minutes.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: a healthy cluster beside another service that is down
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'up{job="pods", instance="a9"}', values: 0x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
  - name: a partitioned former leader with uncommitted entries
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 0x10 }
      - { series: 'raft_tui_peer_silent_seconds{job="pods", instance="a1", cluster="a", node="n1", peer="n2"}', values: 0+60x10 }
      - { series: 'raft_tui_running{job="pods", instance="a2", cluster="a", node="n2"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a2", cluster="a", node="n2"}', values: 0x10 }
      - { series: 'raft_tui_uncommitted_age_seconds{job="pods", instance="a2", cluster="a", node="n2"}', values: 0+60x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftNodePartitioned"}', value: 1 }
          - { labels: '{alertname="RaftOneFailureFromOutage"}', value: 1 }
  - name: a lost voter beside a learner
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 0x10 }
      - { series: 'raft_tui_peer_silent_seconds{job="pods", instance="a1", cluster="a", node="n1", peer="n2"}', values: 0+60x10 }
      - { series: 'raft_tui_running{job="pods", instance="a2", cluster="a", node="n2"}', values: 1 stale }
      - { series: 'up{job="pods", instance="a2"}', values: 1 0x9 }
      - { series: 'raft_tui_running{job="pods", instance="a3", cluster="a", node="n3"}', values: 1x10 }
      - { series: 'raft_tui_running{job="pods", instance="a4", cluster="a", node="n4"}', values: 1x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftNodeDown"}', value: 1 }
          - { labels: '{alertname="RaftOneFailureFromOutage"}', value: 1 }
  - name: a dead cluster beside a healthy one
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_running{job="pods", instance="b1", cluster="b", node="n1"}', values: 1 stale }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftClusterDown"}', value: 1 }
  - name: a cluster that was never scraped
    interval: 1m
    input_series:
      - { series: 'up{job="raft-tui", instance="a1"}', values: 0x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftClusterDown"}', value: 1 }
          - { labels: '{alertname="RaftNodeDown"}', value: 1 }
  - name: no leader beside a healthy cluster
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="b1", cluster="b", node="n1"}', values: 0x10 }
      - { series: 'raft_tui_term{job="pods", instance="b1", cluster="b", node="n1"}', values: 1+1x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftNoLeader"}', value: 1 }
          - { labels: '{alertname="RaftElections"}', value: 1 }
  - name: a slow and full disk
    interval: 1m
    input_series:
      - { series: 'raft_tui_running{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_has_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_is_leader{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_voters{job="pods", instance="a1", cluster="a", node="n1"}', values: 3x10 }
      - { series: 'raft_tui_tolerated_failures{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_uncommitted_age_seconds{job="pods", instance="a1", cluster="a", node="n1"}', values: 9x10 }
      - { series: 'raft_tui_disk_free_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 1000x10 }
      - { series: 'raft_tui_disk_size_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 9000x10 }
      - { series: 'raft_tui_disk_sync_seconds_bucket{job="pods", instance="a1", cluster="a", node="n1", le="0.1"}', values: 0x10 }
      - { series: 'raft_tui_disk_sync_seconds_bucket{job="pods", instance="a1", cluster="a", node="n1", le="1"}', values: 0+9x10 }
      - { series: 'raft_tui_disk_sync_seconds_bucket{job="pods", instance="a1", cluster="a", node="n1", le="+Inf"}', values: 0+9x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftWritesStall"}', value: 1 }
          - { labels: '{alertname="RaftDiskFull"}', value: 1 }
          - { labels: '{alertname="RaftDiskSlow"}', value: 1 }
  - name: the same disk and memory are too small for a large state only
    interval: 1m
    input_series:
      - { series: 'raft_tui_state_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 4e9x10 }
      - { series: 'raft_tui_disk_free_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 6e9x10 }
      - { series: 'raft_tui_disk_headroom_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 1.7e9x10 }
      - { series: 'raft_tui_memory_used_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 5e9x10 }
      - { series: 'raft_tui_memory_limit_bytes{job="pods", instance="a1", cluster="a", node="n1"}', values: 8e9x10 }
      - { series: 'raft_tui_state_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 1e9x10 }
      - { series: 'raft_tui_disk_free_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 6e9x10 }
      - { series: 'raft_tui_disk_headroom_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 4.7e9x10 }
      - { series: 'raft_tui_memory_used_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 5e9x10 }
      - { series: 'raft_tui_memory_limit_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 8e9x10 }
      - { series: 'raft_tui_memory_headroom_bytes{job="pods", instance="a2", cluster="a", node="n2"}', values: 2.4e9x10 }
      - { series: 'raft_tui_state_bytes{job="pods", instance="a3", cluster="a", node="n3"}', values: 3e9x10 }
      - { series: 'raft_tui_memory_used_bytes{job="pods", instance="a3", cluster="a", node="n3"}', values: 3.2e9x10 }
      - { series: 'raft_tui_memory_limit_bytes{job="pods", instance="a3", cluster="a", node="n3"}', values: 8e9x10 }
      - { series: 'raft_tui_memory_headroom_bytes{job="pods", instance="a3", cluster="a", node="n3"}', values: 4e8x10 }
    promql_expr_test:
      - expr: group by (alertname, node) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftDiskFull", node="n1"}', value: 1 }
          - { labels: '{alertname="RaftMemoryLow", node="n1"}', value: 1 }
          - { labels: '{alertname="RaftMemoryLow", node="n3"}', value: 1 }
  - name: a node that needs attention
    interval: 1m
    input_series:
      - { series: 'raft_tui_is_quarantined{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_alarms{job="pods", instance="a1", cluster="a", node="n1"}', values: 1x10 }
      - { series: 'raft_tui_certificate_expiry_timestamp_seconds{job="pods", instance="a1", cluster="a", node="n1"}', values: 900x10 }
      - { series: 'raft_tui_certificate_renewal_timestamp_seconds{job="pods", instance="a1", cluster="a", node="n1"}', values: 300x10 }
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftQuarantine"}', value: 1 }
          - { labels: '{alertname="RaftAlarm"}', value: 1 }
          - { labels: '{alertname="RaftCertificateExpiring"}', value: 1 }
