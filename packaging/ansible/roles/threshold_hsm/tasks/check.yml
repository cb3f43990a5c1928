# A host keeps the name with which it has enrolled, so a mistake in the inventory must show before that.
- name: Collect the host's names
  ansible.builtin.set_fact:
    thsm_names: "{{ thsm_roles | map(attribute='enroll.1') | map('string') | list }}"

- name: Require valid and distinct names
  ansible.builtin.assert:
    that:
      - item is match('[A-Za-z0-9_-]{1,64}$')
      - thsm_all_names.split() | select('==', item) | list | length == 1
    fail_msg: >-
      The name {{ item }} is invalid, is reserved, or occurs twice in the inventory. Give this host its own thsm_name,
      of at most 64 letters, digits, hyphens and underscores. A host can be only one of a node, a name server and an auditor.
    quiet: true
  vars:
    # A host outside --limit has not collected its names.
    thsm_all_names: >-
      {% for host in thsm_members %}{% set name = hostvars[host].thsm_name | default(hostvars[host].inventory_hostname_short) %}
      {{ hostvars[host].thsm_names | default([name, hostvars[host].thsm_server_name | default('nats-' ~ name)]) | join(' ') }}
      {% endfor %} ca workstation provisioner
  loop: "{{ thsm_names }}"
  when: thsm_is_new

- name: Check what a new cluster needs
  when:
    - thsm_cluster_name != ''
    - inventory_hostname in groups.get('thsm_workstation', [])[:1]
    - thsm_members | map('extract', hostvars) | map(attribute='thsm_is_new', default=false) | reject | list == []
  block:
    - name: Require a NATS server, nodes, a name server and custodians
      ansible.builtin.assert:
        that: item.list | length > 0
        fail_msg: A new cluster needs {{ item.need }}.
        quiet: true
      loop:
        - list: "{{ groups.get('thsm_servers', []) }}"
          need: a host in the group thsm_servers
        - list: "{{ groups.get('thsm_nodes', []) }}"
          need: hosts in the group thsm_nodes
        - list: "{{ groups.get('thsm_clients', []) }}"
          need: a host in the group thsm_clients
        - list: "{{ thsm_custodians }}"
          need: the custodians' public files in thsm_custodians. Without custodians, no key has a backup
      loop_control:
        label: "{{ item.need }}"

    - name: Require the custodians' public files
      ansible.builtin.assert:
        that: lookup('file', item, errors='ignore') | default('', true) != ''
        fail_msg: The controller cannot read {{ item }}. Correct thsm_custodians.
        quiet: true
      loop: "{{ thsm_custodians }}"
