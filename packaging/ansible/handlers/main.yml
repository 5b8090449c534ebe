---
# The runs on the node continue.
- name: Restart the node
  ansible.builtin.systemd_service:
    name: cronclave
    state: restarted
  when: cronclave_was_running

# The next server may restart when this one takes part again. A new cluster has to wait for all of its servers.
- name: Wait for the server
  ansible.builtin.uri:
    url: "{{ cronclave_ready_url }}"
    ca_path: >-
      {{ cronclave_node['data-dir'] ~ '/https-ca.pem'
         if cronclave_node.https | default(false) and 'http-cert-file' not in cronclave_node else omit }}
  register: cronclave_ready
  until: cronclave_ready is succeeded
  retries: 60
  delay: 2
  when:
    - cronclave_was_running
    - cronclave_node.server | default(false)
