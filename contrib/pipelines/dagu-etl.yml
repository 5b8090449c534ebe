# The structure of the complete example in Dagu's manual:
# https://github.com/dagu-org/dagu/blob/006717fedcce/docs/reference/yaml.md
#
# Differences: there is no dotenv file, no retention for one job, and no limit for the active steps
# of one run. Each step has its own container. Email comes from a notification rule for the job.
#
#   cronclave job test dagu-etl.yml --expect succeeded
#   cronclave job test dagu-etl.yml --timeout-in transform --expect load=blocked --expect clean=succeeded --expect failed
name: etl-table
schedule: "@manually"
nodes: 1
params:
  table: { type: text }
  input: { type: text }
executor: docker
image: registry.example.com/etl:2
executor_config: { volumes: "/mnt/shared/etl:/work" }
command: etl transform ${param:table} ${param:input}
---
name: etl
description: Loads the warehouse on working days.
schedule: 0 2 * * MON-FRI
concurrency: queue
timeout: 2h
labels: { stage: production }
step_defaults:
  executor: docker
  image: registry.example.com/etl:2
  env: { WORK_DIR: /work, DAY: "${run:date}" }
  executor_config: { volumes: "/mnt/shared/etl:/work" }
steps:
  - name: check
    command: etl check
  - name: extract
    depends_on: check
    command: etl extract
    results: [path]
    retries: 3
    retry_backoff: 5min
    retry_max_interval: 5min
  - name: transform
    depends_on: extract
    for_each: [accounts, invoices, articles]
    max_parallel: 2
    executor: job
    executor_config:
      job: etl-table
      params: { table: "${run:item}", input: "${result:extract.path}" }
  - name: load
    depends_on: transform
    image: postgres:17
    env: { PGHOST: db.example.com, PGPASSWORD: "${secret:warehouse}" }
    command: psql -v ON_ERROR_STOP=1 -f /work/import.sql
  - name: verify
    depends_on: load
    command: etl verify
  - name: announce
    depends_on: verify
    allow_failure: true
    command: etl announce
  - name: clean
    run_on: always
    undoes: [extract, transform]
    timeout: 10min
    command: etl clean
