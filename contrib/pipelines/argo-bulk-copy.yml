# The structure of an Argo workflow of Land Information New Zealand:
# https://github.com/linz/topo-workflows/blob/0ea343b842dc/workflows/storage/copy.yaml
#
# Differences: runs and pods get no labels from parameters. The semaphore is a limit for the label
# bulk-copy.
#
#   cronclave job test argo-bulk-copy.yml --result plan.batches=[1,2] --expect succeeded
#   cronclave job test argo-bulk-copy.yml --result plan.batches=[1,2] --fail copy:2 --expect report=succeeded --expect failed
name: bulk-copy
description: Splits the files of a bucket into batches, and copies each in a pod.
schedule: "@manually"
labels: { bulk-copy: imagery }
params:
  version: { default: v4, pattern: "v[0-9.]+" }
  from: s3://incoming/sample/
  to: s3://published/sample/
  batch_size: 1000
  existing: { of: [keep, replace], default: keep }
step_defaults:
  executor: kubernetes
  image: registry.example.com/storage-tools:${param:version}
  env:
    ROLE_FILES: s3://config/maps.json,s3://config/photos.json
  executor_config:
    pod:
      nodeSelector: { capacity: spot }
      containers: [{ name: main, imagePullPolicy: Always }]
steps:
  - name: plan
    command: batches ${param:from} ${param:to} --size ${param:batch_size}
    results: [batches]
  - name: copy
    depends_on: plan
    for_each: { result: plan.batches }
    max_parallel: 50
    command: copy-batch ${run:item} --existing ${param:existing}
  - name: report
    run_on: always
    command: log-outcome $(CRONCLAVE_OUTCOME)
