# Alerting rules for Prometheus: rule_files: [alerts.yaml]. They expect a job named mnemon that scrapes /metrics of each node.
groups:
  - name: mnemon
    rules:
      # Alarms raised by the nodes. docs/reference/alarms.md describes each alarm and its remedy.
      - alert: MnemonWarning
        expr: mnemon_alarm == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.alarm }} {{ $labels.subject }} on {{ $labels.instance }}"
          description: "Run mnemon ctl alarms for details and the remedy."
      - alert: MnemonCritical
        expr: mnemon_alarm == 2
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.alarm }} {{ $labels.subject }} on {{ $labels.instance }}"
          description: "Run mnemon ctl alarms for details and the remedy."
      # A node cannot report that it is down.
      - alert: MnemonSilent
        expr: up{job="mnemon"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Run mnemon ctl alarms on another node to see the command that starts it."
  - name: mnemon-cluster
    rules:
      - alert: MnemonNoQuorum
        expr: mnemon_cluster_has_quorum == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no quorum"
          description: "Run mnemon ctl nodes, and start the nodes that are down."
      - alert: MnemonNoLeader
        expr: mnemon_groups_leaderless > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Replicas on {{ $labels.instance }} have no leader"
          description: "Run mnemon ctl placement to see which tables lack copies."
      - alert: MnemonFrequentElections
        expr: sum by (job) (increase(mnemon_elections_won_total[15m])) > 4 * sum by (job) (mnemon_groups_led)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Leaders change frequently"
          description: "Check for slow disks, saturated CPUs and packet loss."
      - alert: MnemonLinkDown
        expr: mnemon_link_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
          description: "Check the peer and the network in both directions."
      - alert: MnemonReplicaLags
        expr: mnemon_replication_lag_seconds > 5 and mnemon_link_up == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} lags behind {{ $labels.instance }}"
          description: "Check the peer's disk, CPU and network."
      - alert: MnemonJobsUnfinished
        expr: max by (job) (mnemon_cluster_jobs) > 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "The cluster has had unfinished jobs for two hours"
          description: "Run mnemon ctl changes to see their progress."
      - alert: MnemonMostlyForwarding
        expr: rate(mnemon_forwarded_requests_total[10m]) > 10000
        for: 30m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} forwards many requests"
          description: "Give it a copy of its busy tables, or use a cluster-aware client."
      - alert: MnemonTableSlow
        expr: histogram_quantile(0.99, sum by (job, table, le) (rate(mnemon_table_command_duration_seconds_bucket[5m]))) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Commands on {{ $labels.table }} are slow"
          description: "The console's Performance page shows what they wait for."
