# .github/workflows/cronclave.yml
# The runner has cronclave installed and can reach the cluster.
name: cronclave
on:
  pull_request:
    paths: ["cluster/**"]
  push:
    branches: [main]
    paths: ["cluster/**"]
permissions:
  contents: read
env:
  CRONCLAVE_ADDR: ${{ vars.CRONCLAVE_ADDR }}
jobs:
  plan:
    if: github.event_name == 'pull_request'
    runs-on: self-hosted
    steps:
      - uses: actions/checkout@v4
      - run: sh ci/cronclave.sh plan cluster "$GITHUB_REPOSITORY"
        env:
          CRONCLAVE_TOKEN: ${{ secrets.CRONCLAVE_PLAN_TOKEN }}
  apply:
    if: github.event_name == 'push'
    runs-on: self-hosted
    # Keep the token in this environment, and restrict the environment to the main branch.
    environment: production
    concurrency: cronclave
    steps:
      - uses: actions/checkout@v4
      - run: sh ci/cronclave.sh apply cluster "$GITHUB_REPOSITORY"
        env:
          CRONCLAVE_TOKEN: ${{ secrets.CRONCLAVE_APPLY_TOKEN }}
