# Alerts for Prometheus. Each links to its runbook in the manual of a node that answers. For HTTPS or a proxy, give
# Prometheus the external label `cronclave_url`, such as https://cron.example.com.
groups:
  - name: cronclave
    rules:
      - alert: CronclaveHasNoLeader
        expr: max(cronclave_has_leader) == 0 or absent(cronclave_has_leader)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Cronclave has no leader, so no runs start.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavehasnoleader'
      - alert: CronclaveMayLoseNoServer
        expr: max(cronclave_voters) > 2 and max(cronclave_voters_spare) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Cronclave cannot lose another server.
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavemaylosenoserver'
      - alert: CronclaveIsLate
        expr: max(cronclave_schedule_lag_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: 'A run is late by {{ $value | humanizeDuration }} and has not started.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclaveislate'
      - alert: CronclaveDiskIsFull
        expr: cronclave_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: 'The disk of {{ $labels.instance }} is full.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavediskisfull'
      - alert: CronclaveHasProblems
        expr: max by (name) (cronclave_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Cronclave has the problem {{ $labels.name }}: see cronclave status.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#{{ $labels.name }}'
      - alert: CronclaveJobsFail
        expr: round(sum(max by (outcome) (increase(cronclave_ended_runs_total{outcome=~"failed|lost"}[10m])))) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Failed runs within ten minutes: {{ $value }}.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavejobsfail'
      - alert: CronclaveMissesRuns
        expr: round(max(increase(cronclave_ended_runs_total{outcome="missed"}[10m]))) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Missed runs within ten minutes: {{ $value }}.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavemissesruns'
