# Three servers that found a cluster: `docker compose up -d --wait`, then
# `docker compose exec s1 cronclave token create ada --role admin` and http://localhost:8080.
#
# The recommended set-up has a key, HTTPS, and a worker that runs the jobs. Before the first start:
#   (umask 077; echo "CRONCLAVE_ENCRYPT=$(openssl rand -base64 32)" >> .env)
#   printf '%s\n' CRONCLAVE_HTTPS=true CRONCLAVE_RUN_JOBS=false >> .env
# and when the servers are up:
#   echo "CRONCLAVE_JOIN_TOKEN=$(docker compose exec -T s1 cronclave join-token create --expires-in never)" >> .env
#   docker compose --profile worker up -d
x-server: &server
  image: cronclave
  # s1 builds the image.
  pull_policy: never
  restart: unless-stopped
  # Time for runs to end. CRONCLAVE_STOP_TIMEOUT has to be the same.
  stop_grace_period: 15m
  # A server is healthy while its cluster has a leader.
  healthcheck:
    test: [CMD, cronclave, status]
    interval: 5s
    start_period: 1m
  environment: &environment
    CRONCLAVE_SERVER: "true"
    CRONCLAVE_BOOTSTRAP_EXPECT: "3"
    CRONCLAVE_RETRY_JOIN: s1,s2,s3
    CRONCLAVE_HTTP_ADDR: 0.0.0.0:8080
    CRONCLAVE_STOP_TIMEOUT: 15m
    # `docker compose run --rm --no-deps s1 keygen` prints one.
    CRONCLAVE_ENCRYPT: ${CRONCLAVE_ENCRYPT:-}
    CRONCLAVE_HTTPS: ${CRONCLAVE_HTTPS:-false}
    CRONCLAVE_RUN_JOBS: ${CRONCLAVE_RUN_JOBS:-true}

services:
  s1:
    <<: *server
    build: .
    pull_policy: build
    environment: { <<: *environment, CRONCLAVE_NODE_NAME: s1 }
    ports: ["8080:8080"]
    volumes: ["s1:/data"]
  s2:
    <<: *server
    environment: { <<: *environment, CRONCLAVE_NODE_NAME: s2 }
    ports: ["8081:8080"]
    volumes: ["s2:/data"]
  s3:
    <<: *server
    environment: { <<: *environment, CRONCLAVE_NODE_NAME: s3 }
    ports: ["8082:8080"]
    volumes: ["s3:/data"]
  # An agent. It never gets the key of the cluster.
  worker:
    <<: *server
    profiles: [worker]
    healthcheck: { disable: true }
    environment:
      CRONCLAVE_NODE_NAME: worker
      CRONCLAVE_STOP_TIMEOUT: 15m
      CRONCLAVE_RETRY_JOIN: s1,s2,s3
      CRONCLAVE_JOIN_TOKEN: ${CRONCLAVE_JOIN_TOKEN:-}
    volumes: ["worker:/data"]

volumes: { s1: {}, s2: {}, s3: {}, worker: {} }
