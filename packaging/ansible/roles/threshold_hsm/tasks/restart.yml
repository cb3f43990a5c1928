- name: Wait for a healthy cluster
  ansible.builtin.import_tasks: healthy.yml
  vars:
    thsm_moment: before the restart

# A running node may have a share, or its unsealed secret, only in memory.
- name: Check that the node can start again
  when: "'thsm-node@node' in thsm_stale"
  block:
    - name: Check the node's files
      ansible.builtin.command: thsm-node --check-files --config /etc/thsm/node.toml
      changed_when: false

    - name: Check the node's seal
      ansible.builtin.command: thsm node seal --check
      register: thsm_seal
      changed_when: false
      # With --check, this error code means that the node has no seal. A seal that fails has another code.
      failed_when: thsm_seal.rc != 0 and thsm_seal.stderr is not search('[(]ERR_INVALID_ARGUMENT[)]$', multiline=true)

- name: Restart the services
  ansible.builtin.command:
    argv: "{{ ['systemctl', 'restart'] + thsm_stale }}"
  changed_when: true

- name: Wait until the NATS server has caught up
  ansible.builtin.uri:
    url: http://127.0.0.1:8222/healthz
    use_proxy: false
  register: thsm_health
  until: thsm_health.status == 200
  retries: "{{ thsm_status_attempts }}"
  delay: 5
  when: "'thsm-nats' in thsm_stale"
