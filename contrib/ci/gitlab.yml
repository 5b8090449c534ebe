# .gitlab-ci.yml
# The runner has cronclave installed and can reach the cluster. CRONCLAVE_ADDR and both tokens are
# CI/CD variables; mark CRONCLAVE_APPLY_TOKEN as protected.
plan:
  stage: test
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables:
    CRONCLAVE_TOKEN: $CRONCLAVE_PLAN_TOKEN
  script:
    - sh ci/cronclave.sh plan cluster "$CI_PROJECT_PATH"
  artifacts:
    expose_as: plan
    paths: [plan.txt]
    when: always

apply:
  stage: deploy
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  environment: production
  resource_group: cronclave
  variables:
    CRONCLAVE_TOKEN: $CRONCLAVE_APPLY_TOKEN
  script:
    - sh ci/cronclave.sh apply cluster "$CI_PROJECT_PATH"
