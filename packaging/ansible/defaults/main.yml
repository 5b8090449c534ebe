---
# Version to install. A newer one upgrades the node, which restarts it.
cronclave_version: "0.8.0"

# Address of the releases, for a mirror.
cronclave_releases: https://github.com/cronclave/cronclave/releases

# Settings of the node: the content of /etc/cronclave/cronclave.yml.
#   server: true
#   bootstrap-expect: 3
#   retry-join: [10.0.0.1, 10.0.0.2, 10.0.0.3]
cronclave_settings: {}

# The recommended set-up: the inventory names of the servers. All other hosts are agents, and get join tokens.
cronclave_servers: []

# The addresses at which nodes reach these servers.
cronclave_server_addresses: "{{ cronclave_servers }}"

# The output of `cronclave keygen`, which only the servers get. Keep it in Ansible Vault.
cronclave_key: ""

# The team of an agent, and its join token. Without one, the role creates one on a server.
cronclave_team: ""
cronclave_join_token: ""

# Where a server of a running cluster says whether it takes part again after a restart.
cronclave_ready_url: "{{ 'https' if cronclave_node.https | default(false) else 'http' }}://127.0.0.1:8080/health?ready"
