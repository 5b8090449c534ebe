---
cronclave_kind: "{{ 'plain' if not cronclave_servers else 'server' if inventory_hostname in cronclave_servers else 'agent' }}"

cronclave_recommended:
  plain: {}
  server:
    server: true
    bootstrap-expect: "{{ cronclave_servers | length }}"
    retry-join: "{{ cronclave_server_addresses if cronclave_servers | length > 1 else [] }}"
    encrypt: "{{ cronclave_key }}"
    https: true
    http-addr: ":8080"
    run-jobs: false
  agent:
    retry-join: "{{ [] if 'connect' in cronclave_settings else cronclave_server_addresses }}"
    join-token: "{{ cronclave_join_token or cronclave_created.stdout | default(cronclave_old['join-token'] | default('')) }}"

# The settings that the node has now, and those that it gets.
cronclave_old: "{{ cronclave_file.content | default('') | b64decode | from_yaml or {} }}"
cronclave_node: "{{ {'data-dir': '/var/lib/cronclave'} | combine(cronclave_recommended[cronclave_kind], cronclave_settings) }}"
