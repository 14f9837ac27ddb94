# Alerting rules for Prometheus: rule_files: [alerts.yaml]. They expect a job named mnemon that scrapes /metrics of each
# node of one cluster at least once per minute. docs/reference/alarms.md describes the alerts and the nodes' alarms.
groups:
  # One group, so that the alerts see the recorded series of the same evaluation.
  - name: mnemon
    rules:
      # 1: tables are unavailable. 2: no node has a quorum. 3: nodes do not respond, and no cluster node is left.
      # A node without a quorum reports every table as unavailable, even if the other nodes serve them.
      - record: mnemon:outage
        expr: |
          (
            2 * group by (job) (mnemon_cluster_has_quorum == 0)
            or 3 * group by (job) (up{job="mnemon"} == 0 or absent(up{job="mnemon"}))
          ) unless on (job) mnemon_cluster_has_quorum == 1
          or group by (job) (mnemon_alarm{alarm="table_unavailable"} and on (job, instance) mnemon_cluster_has_quorum == 1)
      # A node has just started, and is not in a crash loop.
      - record: mnemon:restarting
        expr: group by (job) (mnemon_uptime_seconds < 120 unless count_over_time((mnemon_uptime_seconds < 120)[30m:1m]) > 4)
      - record: mnemon:incident
        expr: group by (job) (mnemon:outage or mnemon:restarting or mnemon_link_up == 0 or mnemon_cluster_has_quorum == 0)
      # The alarms that need their own alert. Those that every node reports are merged. The effects of an incident are
      # left out until the nodes have had five minutes to catch up.
      - record: mnemon:alarm
        expr: |
          (
            max by (job, alarm, subject) (mnemon_alarm{alarm=~"data_lost|disc_stalled|last_copy|one_copy|two_nodes"})
            or mnemon_alarm{alarm!~"data_lost|disc_stalled|last_copy|one_copy|two_nodes|node_down|network_split|table_unavailable"}
          ) unless on (job, alarm) (
            mnemon_alarm{alarm=~"cluster|last_copy|replication|timeouts"} and on (job) last_over_time(mnemon:incident[5m])
          )

      # The only page for lost nodes. Its labels stay the same while the outage grows or shrinks.
      # Each node that returns in a rolling restart resets the wait, and unavailable tables wait a minute longer.
      # The last line keeps the alert firing through restarts and short gaps, so that it does not page again.
      - alert: MnemonUnavailable
        expr: |
          (mnemon:outage > 1 or mnemon:outage and mnemon:outage offset 1m) unless on (job) mnemon:restarting
          or last_over_time(mnemon:outage[2m]) and on (job) ALERTS{alertname="MnemonUnavailable", alertstate="firing"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: >-
            {{ if eq $value 1.0 }}Tables are unavailable{{ else if eq $value 2.0 }}The cluster has no quorum
            {{- else }}Nodes are down, and no other node serves their data{{ end }}
          description: >-
            {{ if eq $value 3.0 }}Check the machines and the network, and start the nodes.
            {{- else }}Run mnemon ctl alarms on a running node, and start or reconnect the nodes that it names.{{ end }}
            If they are permanently lost, follow docs/how-to/runbook.md.
      - alert: MnemonCritical
        expr: mnemon:alarm == 2
        labels: { severity: critical }
        annotations: &alarm
          summary: "{{ $labels.alarm }}{{ with $labels.subject }} {{ . }}{{ end }} on {{ or $labels.instance $labels.job }}"
          description: "Run mnemon ctl alarms for details and the remedy."

      - alert: MnemonWarning
        expr: mnemon:alarm == 1
        for: 1m
        labels: { severity: warning }
        annotations: *alarm
      - alert: MnemonSilent
        expr: up{job="mnemon"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Run mnemon ctl alarms on another node to see the command that starts it."
      # MnemonSilent covers the peers that Prometheus cannot reach either.
      - alert: MnemonLinkDown
        expr: |
          mnemon_link_up == 0 unless on (job) mnemon:outage unless on (job, peer)
            label_replace(last_over_time(mnemon_build_info[1d]) and on (job, instance) up == 0, "peer", "$1", "node", "(.*)")
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.peer }}"
          description: "Check the peer and the network in both directions."
      - alert: MnemonNoQuorum
        expr: mnemon_cluster_has_quorum == 0 unless on (job) mnemon:outage
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is cut off from the quorum"
          description: "Check its network, and send its clients to the other nodes."
      - alert: MnemonNoLeader
        expr: mnemon_groups_leaderless > 0 and mnemon_cluster_has_quorum == 1 unless on (job) mnemon:outage
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Replicas on {{ $labels.instance }} have no leader"
          description: "Run mnemon ctl placement to see which tables lack copies."
      - alert: MnemonFrequentElections
        expr: |
          sum by (job) (increase(mnemon_elections_won_total[15m])) > 4 * sum by (job) (mnemon_groups_led)
            unless on (job) mnemon:outage
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Leaders change frequently"
          description: "Check for slow disks, saturated CPUs and packet loss."
      # The cpu alarm misses CPU quotas, and load that comes from other processes.
      - alert: MnemonCpuStarved
        expr: rate(mnemon_cpu_wait_seconds_total[5m]) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is waiting for CPU time"
          description: "Raise its CPU limit, or move other processes off its machine."
      - alert: MnemonManyErrors
        expr: |
          rate(mnemon_resp_errors_total[5m]) > 0.05 * rate(mnemon_resp_commands_total[5m])
            and rate(mnemon_resp_errors_total[5m]) > 1 unless on (job) mnemon:outage
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "More than 5% of the commands on {{ $labels.instance }} fail"
          description: "Run INFO errorstats on it to see which errors they return."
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
