# The structure of Mozilla's Airflow DAG:
# https://github.com/mozilla/telemetry-airflow/blob/00eeef8a9496/dags/app_store_analytics.py
#
# Differences: after a failed app the later ones still run. An item is one value, not a pair of id
# and name. A retry sends no email.
#
#   cronclave job test airflow-app-store.yml --expect succeeded
#   cronclave job test airflow-app-store.yml --fail other-apps:mail --expect tables=blocked
name: app-store
description: Fetches the numbers of each app, which the store publishes late, and sums them up.
schedule: "@daily"
concurrency: queue
labels: { tier: 1 }
step_defaults:
  executor: kubernetes
  image: registry.example.com/store-export:3
  retries: 1
  retry_backoff: 30min
  env:
    STORE_LOGIN: ${secret:store-login}
    # Airflow's ds is the start of the period, so it is the previous date.
    DAY: ${run:previous_date|offset=-2d}
steps:
  - name: first-app
    command: fetch --app browser --replace-day
  - name: other-apps
    depends_on: first-app
    for_each: [vpn, mail, notes]
    max_parallel: 1
    command: fetch --app ${run:item}
  - name: tables
    depends_on: other-apps
    for_each: [campaigns, platforms, regions, totals]
    image: registry.example.com/queries:8
    env: ""
    command: query ${run:item} --partition ${run:previous_date|offset=-2d|format=%Y%m%d}
