---
# Each agent gets a token of its own, once. It stays in the settings, for a start with an empty data directory.
- name: Read the settings of the agent
  ansible.builtin.slurp:
    src: /etc/cronclave/cronclave.yml
  register: cronclave_file
  failed_when: false
  no_log: true

- name: Get a join token from the first server
  when: "'join-token' not in cronclave_old"
  delegate_to: "{{ cronclave_servers | first | default(inventory_hostname) }}"
  block:
    - name: Wait for the cluster
      ansible.builtin.command: cronclave join-token list
      register: cronclave_listed
      until: cronclave_listed is succeeded
      retries: 30
      delay: 2
      changed_when: false

    - name: Create the token
      ansible.builtin.command: >-
        cronclave join-token create --expires-in never
        {{ '--team=' ~ cronclave_team | quote if cronclave_team else '' }}
      register: cronclave_created
      changed_when: true
      no_log: true
