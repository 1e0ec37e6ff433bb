# Alert rules for Prometheus. They group nodes by the label `cluster`, so each cluster needs its own name.
# A node or cluster that disappears is remembered for a day, or for as long as the job `raft-tui` lists it.
groups:
  - name: raft-tui
    rules:
      - alert: RaftClusterDown
        expr: |
          (group by (cluster) (last_over_time(raft_tui_running[1d])) unless group by (cluster) (raft_tui_running == 1))
          or on () max by (job, cluster) (up{job="raft-tui"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ or $labels.cluster $labels.job }} is running, or none can be scraped"
          action: Check the targets page of Prometheus, then start the nodes.
      - alert: RaftNoLeader
        expr: max by (cluster) (raft_tui_has_leader) == 0
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.cluster }} has no leader, so writes fail"
          action: Run `raft-tui why`. A majority of the voters must be running and connected.
      - alert: RaftNodeDown
        expr: |
          up{job="raft-tui"} == 0
          or (up == 0 and on (job, instance) last_over_time(raft_tui_running[1d]))
          or raft_tui_running == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not responding or has halted"
          action: Read the end of the node's log for the cause.
      - alert: RaftNodePartitioned
        expr: |
          label_replace(max by (cluster, peer) (raft_tui_peer_silent_seconds) > 10, "node", "$1", "peer", "(.*)")
          and on (cluster, node) raft_tui_running == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is running, but the leader receives nothing from it"
          action: "Run `raft-tui why {{ $labels.node }}`, and check the network between the nodes."
      - alert: RaftOneFailureFromOutage
        expr: max by (cluster) (raft_tui_tolerated_failures and raft_tui_voters > 2) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "One more failure stops all writes to {{ $labels.cluster }}"
          action: Start or reconnect the missing voters, or replace them with `member replace`.
      - alert: RaftWritesStall
        expr: max by (cluster) (raft_tui_uncommitted_age_seconds and raft_tui_is_leader == 1) > 5
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "An entry has waited for {{ $value | humanizeDuration }} to be committed"
          action: Run `raft-tui why`.
      - alert: RaftDiskSlow
        expr: histogram_quantile(0.99, sum by (cluster, node, le) (rate(raft_tui_disk_sync_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A disk sync on {{ $labels.node }} takes {{ $value | humanizeDuration }}"
          action: Give the node a faster disk, or raise --election-timeout on all nodes.
      - alert: RaftDiskFull
        expr: |
          (raft_tui_disk_free_bytes and raft_tui_disk_headroom_bytes < raft_tui_state_bytes / 2)
          or (raft_tui_disk_free_bytes < 2^30 and raft_tui_disk_free_bytes < raft_tui_disk_size_bytes / 2)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has {{ $value | humanize1024 }}B of disk space left"
          action: Delete data or grow the volume. A node takes no more data once another snapshot would not fit.
      - alert: RaftMemoryLow
        expr: |
          (raft_tui_memory_limit_bytes and raft_tui_memory_headroom_bytes < raft_tui_state_bytes / 4)
          or raft_tui_memory_limit_bytes < (raft_tui_memory_used_bytes + raft_tui_state_bytes) / 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} is running out of its {{ $value | humanize1024 }}B of memory"
          action: Delete data, or give the node more memory. It takes no more data once a second copy would not fit.
      - alert: RaftCertificateExpiring
        expr: raft_tui_certificate_expiry_timestamp_seconds and raft_tui_certificate_renewal_timestamp_seconds < time()
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.node }} expires at {{ $value | humanizeTimestamp }}"
          action: Replace the certificate file. The node loads it without a restart.
      - alert: RaftElections
        expr: max by (cluster) (changes(raft_tui_term[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.cluster }} changes frequently"
          action: Run `raft-tui why elections`. Look for slow disks, high latency and busy CPUs.
      - alert: RaftQuarantine
        expr: raft_tui_is_quarantined == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has lost part of its log and does not count toward a majority"
          action: The node recovers when a leader has resent the log. Run `raft-tui why` if it does not.
      - alert: RaftAlarm
        expr: raft_tui_alarms > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} reports {{ $value }} alarms"
          action: Run `raft-tui status` to list them.
