# The structure of Mozilla's Airflow DAG:
# https://github.com/mozilla/telemetry-airflow/blob/00eeef8a9496/dags/firefox_public_data_report.py
#
# Difference: a step waits for the whole run of another job, not for one of its steps.
#
#   cronclave job test airflow-weekly-report.yml --job weekly-report --expect succeeded
#   cronclave job test airflow-weekly-report.yml --job weekly-report --fail await-pings --expect hardware=blocked --expect publish-activity=succeeded
#   cronclave job test airflow-weekly-report.yml --job spark-job --param program=hardware --param since=2026-12-21 --fail submit --expect delete=succeeded
name: daily-pings
schedule: 0 1 * * *
nodes: 1
command: deduplicate --day ${run:previous_date}
---
name: daily-clients
schedule: 0 2 * * *
nodes: 1
command: summarize --day ${run:previous_date}
---
name: spark-job
description: Runs a program on a Spark cluster of its own.
schedule: "@manually"
params:
  program: { type: text }
  since: { type: date }
env:
  CLUSTER: ${param:program}-${param:since|format=%Y%m%d}
retries: 2
steps:
  - name: create
    command: spark-cluster create "$CLUSTER"
  - name: submit
    depends_on: create
    command: spark-cluster submit "$CLUSTER" ${param:program} --since ${param:since}
  - name: delete
    run_on: always
    undoes: create
    command: spark-cluster delete "$CLUSTER"
---
name: weekly-report
description: Publishes last week's numbers, once the daily jobs have processed its last day.
schedule: 0 1 * * MON
step_defaults:
  executor: kubernetes
  image: registry.example.com/report:5
  env: { BUCKET_KEY: "${secret:report-bucket}" }
  retries: 2
  retry_backoff: 10min
  retry_max_interval: 10min
steps:
  - name: await-pings
    executor: wait
    executor_config: { job: daily-pings }
  - name: hardware
    depends_on: await-pings
    executor: job
    executor_config:
      job: spark-job
      params: { program: hardware, since: "${run:date|offset=-1w}" }
  - name: await-clients
    executor: wait
    executor_config: { job: daily-clients }
  - name: activity
    depends_on: await-clients
    command: report query activity --week ${run:previous_date}
  - name: publish-activity
    depends_on: activity
    command: report publish activity
  - name: publish-notes
    command: report publish notes --until ${run:previous_date}
