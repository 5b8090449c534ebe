# The settings of this node. `man cronclave-agent` has all of them, and
# `cronclave agent --config /etc/cronclave/cronclave.yml --print-config` shows what holds.

data-dir: /var/lib/cronclave

# A server votes, plans runs and answers HTTP. Without this line the node only runs jobs.
#server: true

# How many servers found the cluster: the same number on each of them, and 1 for a server alone.
#bootstrap-expect: 3

# Other nodes of the cluster. One that answers is enough.
#retry-join:
#- 10.0.0.1
#- 10.0.0.2

# On servers: the key of the cluster, which `cronclave keygen` prints, and HTTPS from its own authority.
#encrypt: KEY
#https: true

# On agents: the output of `cronclave join-token create`.
#join-token: TOKEN

# Where a server answers HTTP: callers from other machines need a token, which
# `cronclave token create` makes.
#http-addr: 0.0.0.0:8080

# Lines of the log as entries of systemd's journal, with a field for each value.
#log-format: journald

# Jobs choose nodes by these.
#tags:
#  role: web
