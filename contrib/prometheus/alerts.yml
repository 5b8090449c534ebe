# Alerts for Prometheus. Each links to its runbook in the manual of a node that answers. For HTTPS or a proxy, give
# Prometheus the external label `cronclave_url`, such as https://cron.example.com.
#
# Each cluster is judged by itself. The targets of two clusters have to differ in one of the labels after `by`, and
# those of one cluster must not. With the usual discovery in Kubernetes, releases of the Helm chart do.
groups:
  - name: cronclave
    rules:
      - alert: CronclaveHasNoLeader
        # A cluster of which no node answers is remembered for a day.
        expr: >-
          group by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (last_over_time(cronclave_has_leader[1d]))
          unless max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (cronclave_has_leader) == 1
          or absent_over_time(cronclave_has_leader[1d])
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: 'Cronclave has no leader, so no runs start.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavehasnoleader'
      - alert: CronclaveMayLoseNoServer
        expr: >-
          max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (cronclave_voters_expected or cronclave_voters) > 2
          and max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (cronclave_voters_spare) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Cronclave cannot lose another server.
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavemaylosenoserver'
      - alert: CronclaveIsLate
        expr: max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (cronclave_schedule_lag_seconds) > 60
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
        expr: max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance, name) (cronclave_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Cronclave has the problem {{ $labels.name }}: see cronclave status.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#{{ $labels.name }}'
      - alert: CronclaveJobsFail
        expr: >-
          round(sum by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (
          max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance, outcome) (
          increase(cronclave_ended_runs_total{outcome=~"failed|lost"}[10m])))) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Failed runs within ten minutes: {{ $value }}.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavejobsfail'
      - alert: CronclaveMissesRuns
        expr: >-
          round(max by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (
          increase(cronclave_ended_runs_total{outcome="missed"}[10m]))) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Missed runs within ten minutes: {{ $value }}.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclavemissesruns'
      - alert: CronclaveClustersShareLabels
        expr: sum by (cluster, env, environment, job, namespace, app_kubernetes_io_instance) (cronclave_leads) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: 'Several clusters have the same labels, so one can hide the alerts of another.'
          runbook_url: '{{ with $externalLabels.cronclave_url }}{{ . }}{{ else }}{{ range query "topk(1, cronclave_has_leader)" }}http://{{ .Labels.instance }}{{ end }}{{ end }}/docs/runbooks#cronclaveclusterssharelabels'
