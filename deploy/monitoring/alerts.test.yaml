# Run with `.ci/run monitoring`. The series follow what a three-node cluster exports when its nodes are stopped.
# A failed scrape makes a node's series stale. `1x4` is five samples, and `_x4` is four missing ones.
rule_files: [alerts.yaml]
evaluation_interval: 1m

tests:
  - name: two lost nodes are one page
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x4 0x15 }
      - { series: 'mnemon_groups_leaderless{job="mnemon", instance="n1"}', values: 0x4 2x15 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n2"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n2"}', values: _x5 2x15 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="cluster"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="db0"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x5 2x15 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
    promql_expr_test:
      # Every page so far, with the minutes for which it has fired.
      - expr: &pages sum by (alertname, alarm, instance) (count_over_time(ALERTS{alertstate="firing", severity="critical"}[1h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 14 }
      # The number of warnings so far.
      - expr: &warnings count by (alertname) (count_over_time(ALERTS{alertstate="firing", severity="warning"}[1h]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonSilent"}', value: 2 }
    alert_rule_test:
      - alertname: MnemonUnavailable
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: mnemon, severity: critical }
            exp_annotations:
              summary: The cluster has no quorum
              description: >-
                Run mnemon ctl alarms on a running node, and start or reconnect the nodes that it names.
                If they are permanently lost, follow docs/how-to/runbook.md.

  - name: losing all nodes is one page
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n1", node="n1"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 14 }
    alert_rule_test:
      - alertname: MnemonUnavailable
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: mnemon, severity: critical }
            exp_annotations:
              summary: Nodes are down, and no other node serves their data
              description: >-
                Check the machines and the network, and start the nodes.
                If they are permanently lost, follow docs/how-to/runbook.md.

  - name: losing all scrape targets is one page
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x4 stale }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n1", node="n1"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x4 stale }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 14 }

  - name: one lost node is one warning
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 1x15 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x5 1x15 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="last_copy", subject="n1"}', values: _x5 1x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="last_copy", subject="n1"}', values: _x5 1x15 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonSilent"}', value: 1 }

  - name: a lost node whose scrape target disappears is a warning
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 1x15 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x5 1x15 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonLinkDown"}', value: 2 }

  - name: tables that stay unavailable are one page
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x5 2x15 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x5 2x15 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 13 }
      - expr: *warnings
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonSilent"}', value: 1 }
    alert_rule_test:
      - alertname: MnemonUnavailable
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: mnemon, severity: critical }
            exp_annotations:
              summary: Tables are unavailable
              description: >-
                Run mnemon ctl alarms on a running node, and start or reconnect the nodes that it names.
                If they are permanently lost, follow docs/how-to/runbook.md.

  - name: a restart that misses two scrapes raises no alert
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x1 1x13 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 2x1 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x5 2x1 stale }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x4 0x1 1x13 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x5 2x1 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x1 1x13 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale _ 1x13 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale _ 1x13 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n3"}', values: 9000+60x4 stale _ 30+60x13 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="replication", subject="n3"}', values: _x6 2x2 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples: []

  - name: a rolling restart raises no alert, although a table is unavailable throughout
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x4 0x1 1x13 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x4 stale _ 1x13 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n1", node="n1"}', values: 1x4 stale _ 1x13 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n1"}', values: 9000+60x4 stale _ 30+60x13 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n2"}', values: 1x4 stale _ 0x1 1x11 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n2"}', values: _x7 2x1 stale }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 stale _ 1x1 0x1 1x9 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x9 2x1 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x7 2x3 stale }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x6 0x1 1x11 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x6 stale _ 1x11 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x6 stale _ 1x11 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n2"}', values: 9000+60x6 stale _ 30+60x11 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n1"}', values: 1x4 0x1 stale _ 1x11 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n1"}', values: _x5 2x1 stale }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x6 stale _ 0x1 1x9 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x9 2x1 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="table_unavailable", subject="parts"}', values: _x5 2x1 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x8 0x1 1x9 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x8 stale _ 1x9 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x8 stale _ 1x9 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n3"}', values: 9000+60x8 stale _ 30+60x9 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n3", peer="n1"}', values: 1x4 0x1 1x1 stale _ 1x9 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="node_down", subject="n1"}', values: _x5 2x1 stale }
      - { series: 'mnemon_link_up{job="mnemon", instance="n3", peer="n2"}', values: 1x6 0x1 stale _ 1x9 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="node_down", subject="n2"}', values: _x7 2x1 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples: []

  - name: an outage that grows and shrinks fires without a gap
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x8 0x2 1x8 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x6 0x1 stale _x2 0x1 1x6 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n1", node="n1"}', values: 1x8 stale _x2 1x8 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n1"}', values: 9000+60x8 stale _x2 30+60x8 }
      - { series: 'mnemon_groups_leaderless{job="mnemon", instance="n1"}', values: 0x6 2x1 stale _x2 2x1 0x6 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n2"}', values: 1x6 0x1 stale _x2 0x1 1x6 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n2"}', values: _x7 2x1 stale _x2 2x1 stale }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x1 0x6 stale _x2 0x3 1x4 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x2 2x6 stale _x2 2x3 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="cluster"}', values: _x7 2x1 stale _x2 2x1 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="db0"}', values: _x7 2x1 stale _x2 2x1 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x2 2x6 stale _x2 2x3 stale }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x6 0x6 1x6 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x6 stale _x6 1x6 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x6 stale _x6 1x6 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n2"}', values: 9000+60x6 stale _x6 30+60x6 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x1 0x4 stale _x6 0x1 1x4 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x2 2x4 stale _x6 2x1 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x1 0x13 1x4 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x1 stale _x13 1x4 }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x1 stale _x13 1x4 }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n3"}', values: 9000+60x1 stale _x13 30+60x4 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 13 }

  - name: a crash loop does not hide an outage
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 }
      - { series: 'mnemon_groups_leaderless{job="mnemon", instance="n1"}', values: 0x1 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 0 2 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n2"}', values: 1x1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n2"}', values: _x2 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x1 0x18 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x2 2x18 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="cluster"}', values: _x2 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="db0"}', values: _x2 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x2 2x18 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 1 0 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale 1 stale }
      - { series: 'mnemon_uptime_seconds{job="mnemon", instance="n2"}', values: 9000+60x1 stale 30 stale 30 stale 30 stale 30 stale 30 stale 30 stale 30 stale 30 stale 30 stale }
      - { series: 'mnemon_link_up{job="mnemon", instance="n2", peer="n3"}', values: 1x1 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale 0 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="node_down", subject="n3"}', values: _x3 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale 2 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x1 0x18 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x1 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x1 stale }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 9 }

  - name: unrelated critical alarms page during an outage
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x4 0x15 }
      - { series: 'mnemon_groups_leaderless{job="mnemon", instance="n1"}', values: 0x4 2x15 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n2"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n2"}', values: _x5 2x15 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="node_down", subject="n3"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="cluster"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="db0"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="table_unavailable", subject="parts"}', values: _x5 2x15 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n2", node="n2"}', values: 1x4 stale }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 stale }
      - { series: 'mnemon_build_info{job="mnemon", instance="n3", node="n3"}', values: 1x4 stale }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="disc_full"}', values: _x10 2x10 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="data_lost", subject="1"}', values: _x12 2x8 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 14 }
          - { labels: '{alertname="MnemonCritical", alarm="disc_full", instance="n1"}', value: 11 }
          - { labels: '{alertname="MnemonCritical", alarm="data_lost"}', value: 9 }

  - name: a loss that every node reports is one page
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x20 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="data_lost", subject="1"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n2", alarm="data_lost", subject="1"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="data_lost", subject="1"}', values: _x5 2x15 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonCritical", alarm="data_lost"}', value: 16 }

  - name: timeouts page if no node is missing
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x20 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="timeouts"}', values: _x5 2x15 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonCritical", alarm="timeouts", instance="n1"}', value: 16 }

  - name: a node that is cut off is a warning
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x20 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'mnemon_link_up{job="mnemon", instance="n1", peer="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="network_split", subject="n3"}', values: _x5 1x15 }
      - { series: 'mnemon_cluster_has_quorum{job="mnemon", instance="n3"}', values: 1x4 0x15 }
      - { series: 'mnemon_groups_leaderless{job="mnemon", instance="n3"}', values: 0x4 3x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="network_split", subject="n1, n2"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="cluster"}', values: _x5 2x15 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n3", alarm="table_unavailable", subject="db0"}', values: _x5 2x15 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonNoQuorum"}', value: 1 }
          - { labels: '{alertname="MnemonLinkDown"}', value: 1 }

  - name: a standalone node pages if it is lost, but not if it restarts
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x2 0x1 1x9 0x5 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonUnavailable"}', value: 4 }

  - name: CPU starvation, frequent errors and low disk space are warnings
    interval: 1m
    input_series:
      - { series: 'up{job="mnemon", instance="n1"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n2"}', values: 1x20 }
      - { series: 'up{job="mnemon", instance="n3"}', values: 1x20 }
      - { series: 'mnemon_cpu_wait_seconds_total{job="mnemon", instance="n1"}', values: 0+48x20 }
      - { series: 'mnemon_cpu_wait_seconds_total{job="mnemon", instance="n2"}', values: 0+6x20 }
      - { series: 'mnemon_resp_commands_total{job="mnemon", instance="n1"}', values: 0+6000x20 }
      - { series: 'mnemon_resp_errors_total{job="mnemon", instance="n1"}', values: 0+600x20 }
      - { series: 'mnemon_resp_commands_total{job="mnemon", instance="n2"}', values: 0+6000x20 }
      - { series: 'mnemon_resp_errors_total{job="mnemon", instance="n2"}', values: 0+120x20 }
      - { series: 'mnemon_resp_commands_total{job="mnemon", instance="n3"}', values: 0+12x20 }
      - { series: 'mnemon_resp_errors_total{job="mnemon", instance="n3"}', values: 0+6x20 }
      - { series: 'mnemon_alarm{job="mnemon", instance="n1", alarm="disc_full"}', values: _x5 1x15 }
    promql_expr_test:
      - expr: *pages
        eval_time: 20m
        exp_samples: []
      - expr: *warnings
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MnemonCpuStarved"}', value: 1 }
          - { labels: '{alertname="MnemonManyErrors"}', value: 1 }
          - { labels: '{alertname="MnemonWarning"}', value: 1 }
