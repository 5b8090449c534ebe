# `promtool test rules alerts.test.yml`
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: cronclave_has_leader{instance="a"}
        values: 1x20
      - series: cronclave_has_leader{instance="b"}
        values: 0x20
      - series: cronclave_voters{instance="a"}
        values: 3x20
      - series: cronclave_voters_spare{instance="a"}
        values: 1x5 0x15
      - series: cronclave_schedule_lag_seconds{instance="a"}
        values: 0x5 90x15
      - series: cronclave_disk_full{instance="b"}
        values: 0x5 1x15
      - series: cronclave_problems{instance="a",name="paused"}
        values: 0x5 1x15
      - series: cronclave_problems{instance="b",name="paused"}
        values: 0x5 1x15
      - series: cronclave_problems{instance="a",name="clock_off"}
        values: 0x20
      - series: cronclave_ended_runs_total{instance="a",outcome="failed"}
        values: 4x5 6x15
      - series: cronclave_ended_runs_total{instance="b",outcome="failed"}
        values: 4x5 6x15
      - series: cronclave_ended_runs_total{instance="a",outcome="lost"}
        values: 0x5 1x15
      - series: cronclave_ended_runs_total{instance="a",outcome="missed"}
        values: 0x20
    alert_rule_test:
      - { eval_time: 5m, alertname: CronclaveJobsFail }
      - { eval_time: 15m, alertname: CronclaveHasNoLeader }
      - { eval_time: 15m, alertname: CronclaveMissesRuns }
      - eval_time: 11m
        alertname: CronclaveJobsFail
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: 'Failed runs within ten minutes: 3.'
              runbook_url: 'http://a/docs/runbooks#cronclavejobsfail'
      - eval_time: 15m
        alertname: CronclaveMayLoseNoServer
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: Cronclave cannot lose another server.
              runbook_url: 'http://a/docs/runbooks#cronclavemaylosenoserver'
      - eval_time: 15m
        alertname: CronclaveIsLate
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: A run is late by 1m 30s and has not started.
              runbook_url: 'http://a/docs/runbooks#cronclaveislate'
      - { eval_time: 9m, alertname: CronclaveHasProblems }
      - eval_time: 15m
        alertname: CronclaveHasProblems
        exp_alerts:
          - exp_labels: { severity: warning, name: paused }
            exp_annotations:
              summary: 'Cronclave has the problem paused: see cronclave status.'
              runbook_url: 'http://a/docs/runbooks#paused'
      - eval_time: 7m
        alertname: CronclaveDiskIsFull
        exp_alerts:
          - exp_labels: { severity: critical, instance: b }
            exp_annotations:
              summary: The disk of b is full.
              runbook_url: 'http://a/docs/runbooks#cronclavediskisfull'
  - interval: 1m
    external_labels: { cronclave_url: 'https://cron.example.com' }
    input_series:
      - series: cronclave_has_leader{instance="a"}
        values: 0x9
    alert_rule_test:
      - eval_time: 5m
        alertname: CronclaveHasNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 'Cronclave has no leader, so no runs start.'
              runbook_url: 'https://cron.example.com/docs/runbooks#cronclavehasnoleader'
  - name: a healthy cluster hides nothing of another
    interval: 1m
    external_labels: { cronclave_url: /cron }
    input_series:
      - { series: 'cronclave_has_leader{job="staging",instance="s"}', values: 1x20 }
      - { series: 'cronclave_has_leader{job="production",instance="p"}', values: 0x20 }
      - { series: 'cronclave_has_leader{job="pods",namespace="down",pod="a"}', values: 1x2 stale }
      - { series: 'cronclave_has_leader{job="pods",namespace="up",pod="replaced"}', values: 1x2 stale }
      - { series: 'cronclave_has_leader{job="pods",namespace="up",pod="b"}', values: 1x20 }
      - { series: 'cronclave_voters{cluster="a"}', values: 3x20 }
      - { series: 'cronclave_voters_spare{cluster="a"}', values: 1x20 }
      - { series: 'cronclave_voters{cluster="b"}', values: 2x20 }
      - { series: 'cronclave_voters_expected{cluster="b"}', values: 3x20 }
      - { series: 'cronclave_voters_spare{cluster="b"}', values: 0x20 }
      - { series: 'cronclave_voters{cluster="c"}', values: 1x20 }
      - { series: 'cronclave_voters_spare{cluster="c"}', values: 0x20 }
      - { series: 'cronclave_schedule_lag_seconds{cluster="b"}', values: 90x20 }
      - { series: 'cronclave_problems{cluster="b",name="paused"}', values: 1x20 }
      - { series: 'cronclave_ended_runs_total{cluster="b",outcome="failed"}', values: 0x9 1x9 }
      - { series: 'cronclave_ended_runs_total{cluster="b",outcome="missed"}', values: 0x9 1x9 }
      - { series: 'cronclave_leads{job="staging",instance="s"}', values: 1x20 }
      - { series: 'cronclave_leads{job="both",instance="a"}', values: 1x20 }
      - { series: 'cronclave_leads{job="both",instance="b"}', values: 1x20 }
    alert_rule_test:
      - eval_time: 15m
        alertname: CronclaveHasNoLeader
        exp_alerts:
          - exp_labels: { severity: critical, job: production }
            exp_annotations:
              summary: 'Cronclave has no leader, so no runs start.'
              runbook_url: '/cron/docs/runbooks#cronclavehasnoleader'
          - exp_labels: { severity: critical, job: pods, namespace: down }
            exp_annotations:
              summary: 'Cronclave has no leader, so no runs start.'
              runbook_url: '/cron/docs/runbooks#cronclavehasnoleader'
      - eval_time: 15m
        alertname: CronclaveMayLoseNoServer
        exp_alerts:
          - exp_labels: { severity: warning, cluster: b }
            exp_annotations:
              summary: 'Cronclave cannot lose another server.'
              runbook_url: '/cron/docs/runbooks#cronclavemaylosenoserver'
      - eval_time: 15m
        alertname: CronclaveIsLate
        exp_alerts:
          - exp_labels: { severity: warning, cluster: b }
            exp_annotations:
              summary: 'A run is late by 1m 30s and has not started.'
              runbook_url: '/cron/docs/runbooks#cronclaveislate'
      - eval_time: 15m
        alertname: CronclaveHasProblems
        exp_alerts:
          - exp_labels: { severity: warning, cluster: b, name: paused }
            exp_annotations:
              summary: 'Cronclave has the problem paused: see cronclave status.'
              runbook_url: '/cron/docs/runbooks#paused'
      - eval_time: 15m
        alertname: CronclaveJobsFail
        exp_alerts:
          - exp_labels: { severity: warning, cluster: b }
            exp_annotations:
              summary: 'Failed runs within ten minutes: 1.'
              runbook_url: '/cron/docs/runbooks#cronclavejobsfail'
      - eval_time: 15m
        alertname: CronclaveMissesRuns
        exp_alerts:
          - exp_labels: { severity: warning, cluster: b }
            exp_annotations:
              summary: 'Missed runs within ten minutes: 1.'
              runbook_url: '/cron/docs/runbooks#cronclavemissesruns'
      - eval_time: 15m
        alertname: CronclaveClustersShareLabels
        exp_alerts:
          - exp_labels: { severity: warning, job: both }
            exp_annotations:
              summary: 'Several clusters have the same labels, so one can hide the alerts of another.'
              runbook_url: '/cron/docs/runbooks#cronclaveclusterssharelabels'
  - name: no node has ever answered
    interval: 1m
    external_labels: { cronclave_url: /cron }
    alert_rule_test:
      - eval_time: 15m
        alertname: CronclaveHasNoLeader
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: 'Cronclave has no leader, so no runs start.'
              runbook_url: '/cron/docs/runbooks#cronclavehasnoleader'
