# The structure of a Kestra flow of DataTalks.Club:
# https://github.com/DataTalksClub/data-engineering-zoomcamp/blob/e95f20649bb8/02-workflow-orchestration/flows/05_postgres_taxi_scheduled.yaml
#
# Differences: each schedule with its own inputs is a job. Files stay on one node, SQL goes through
# psql, and a run cannot label itself.
#
#   cronclave job test kestra-taxi-trips.yml --job trips --param fleet=green --expect yellow-tables=left_out --expect merge=succeeded
#   cronclave job test kestra-taxi-trips.yml --job trips --fail stage --expect merge=blocked --expect purge=succeeded
name: trips
description: Loads one month of taxi trips into PostgreSQL.
schedule: "@manually"
concurrency: queue
params:
  fleet: { of: [yellow, green], default: yellow }
cwd: /srv/trips
env:
  PGHOST: db.example.com
  PGPASSWORD: ${secret:trips-db}
  FLEET: ${param:fleet}
  FILE: ${param:fleet}-${run:date|format=%Y-%m}.csv
steps:
  - name: download
    command: curl -fsS -o "$FILE" "https://data.example.com/$FILE"
  - name: yellow-tables
    depends_on: download
    if: { param: fleet, is: yellow }
    command: psql -v ON_ERROR_STOP=1 -f yellow/tables.sql
  - name: green-tables
    depends_on: download
    if: { param: fleet, is: green }
    command: psql -v ON_ERROR_STOP=1 -f green/tables.sql
  - name: stage
    depends_on: [yellow-tables, green-tables]
    same_node_as: download
    command: psql -v ON_ERROR_STOP=1 -f "$FLEET/stage.sql" < "$FILE"
  - name: merge
    depends_on: stage
    command: psql -v ON_ERROR_STOP=1 -f "$FLEET/merge.sql"
  - name: purge
    run_on: always
    undoes: download
    same_node_as: download
    command: rm -f "$FILE"
---
name: trips-green
schedule: 0 9 1 * *
steps:
  - { name: load, executor: job, executor_config: { job: trips, params: { fleet: green } } }
---
name: trips-yellow
schedule: 0 10 1 * *
steps:
  - { name: load, executor: job, executor_config: { job: trips, params: { fleet: yellow } } }
