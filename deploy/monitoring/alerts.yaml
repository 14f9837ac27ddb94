# Alerting rules for Prometheus: rule_files: [alerts.yaml]. They expect a job named mnemon that scrapes /metrics of each node.
groups:
  - name: mnemon
    rules:
      # Alarms raised by the nodes. docs/alarms.md describes each alarm and its remedy.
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
