---
# Version to install. A newer one upgrades the node, which restarts it.
cronclave_version: "0.6.0"

# Address of the releases, for a mirror.
cronclave_releases: https://github.com/cronclave/cronclave/releases

# Settings of the node: the content of /etc/cronclave/cronclave.yml.
#   server: true
#   bootstrap-expect: 3
#   retry-join: [10.0.0.1, 10.0.0.2, 10.0.0.3]
cronclave_settings: {}

# Where a server of a running cluster says whether it takes part again after a restart.
cronclave_ready_url: http://127.0.0.1:8080/health?ready
