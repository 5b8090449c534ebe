---
# Upgrade and reconfigure a cluster with `serial: 1` in the play, so that one server restarts after the other.
- name: Check that a server has the key
  ansible.builtin.assert:
    that: cronclave_key | length > 0
    fail_msg: cronclave_servers needs cronclave_key, the output of cronclave keygen
    quiet: true
  when: cronclave_kind == 'server'

- name: Look for a running node
  ansible.builtin.service_facts:

- name: Remember whether the node ran before
  ansible.builtin.set_fact:
    cronclave_was_running: "{{ (ansible_facts.services['cronclave.service'] | default({})).state | default('') == 'running' }}"

- name: Choose the package
  ansible.builtin.set_fact:
    cronclave_package: >-
      {{ 'cronclave_%s-1_%s.deb' % (cronclave_version, {'x86_64': 'amd64', 'aarch64': 'arm64'}[ansible_facts.architecture])
         if ansible_facts.pkg_mgr == 'apt'
         else 'cronclave-%s-1.%s.rpm' % (cronclave_version, ansible_facts.architecture) }}

- name: Download the package and check it
  ansible.builtin.get_url:
    url: "{{ cronclave_releases }}/download/v{{ cronclave_version }}/{{ cronclave_package }}"
    dest: /var/cache/{{ cronclave_package }}
    checksum: sha256:{{ cronclave_releases }}/download/v{{ cronclave_version }}/SHA256SUMS
    mode: "0644"
  register: cronclave_download

# A check of a new machine ends here: it has no package that could be looked at.
- name: Install and configure the node
  when: not (ansible_check_mode and cronclave_download is changed)
  block:
    - name: Install the package on Debian and Ubuntu
      ansible.builtin.apt:
        deb: /var/cache/{{ cronclave_package }}
      when: ansible_facts.pkg_mgr == 'apt'
      notify: Wait for the server

    - name: Install the package on Fedora and RHEL
      ansible.builtin.dnf:
        name: /var/cache/{{ cronclave_package }}
        disable_gpg_check: true
      when: ansible_facts.pkg_mgr != 'apt'
      notify: Wait for the server

    - name: Find the join token of an agent
      ansible.builtin.include_tasks: join_token.yml
      when: cronclave_kind == 'agent' and not cronclave_join_token

    - name: Write the settings
      ansible.builtin.copy:
        content: "{{ cronclave_node | to_nice_yaml }}"
        dest: /etc/cronclave/cronclave.yml
        owner: root
        group: cronclave
        mode: "0640"
      diff: false
      notify:
        - Restart the node
        - Wait for the server

    - name: Start the node now and after each boot
      ansible.builtin.systemd_service:
        name: cronclave
        enabled: true
        state: started
