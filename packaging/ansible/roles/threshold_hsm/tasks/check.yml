# A host keeps the name with which it has enrolled, so a mistake in the inventory must show before that.
- name: Require valid and distinct names
  ansible.builtin.assert:
    that:
      - item is match('[A-Za-z0-9_-]{1,64}$')
      - thsm_all_names.split() | select('==', item) | list | length == 1
    fail_msg: >-
      The name {{ item }} is invalid, is reserved, or occurs twice in the inventory. Give this host its own thsm_name,
      of at most 64 letters, digits, hyphens and underscores. A name server can be neither a node nor an auditor.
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
    - thsm_fixed.creates | bool
    - thsm_members | map('extract', hostvars) | map(attribute='thsm_is_new', default=false) | reject | list == []
  block:
    - name: Require a NATS server, nodes, a name server, an auditor and custodians
      ansible.builtin.assert:
        that: item.list | length > 0
        fail_msg: A new cluster needs {{ item.need }}.
        quiet: true
      loop:
        - list: "{{ groups.get('thsm_servers', []) }}"
          need: a host in the group thsm_servers
        - list: "{{ groups.get('thsm_nodes', [])[1:] }}"
          need: at least two hosts in the group thsm_nodes
        - list: "{{ groups.get('thsm_clients', []) }}"
          need: a host in the group thsm_clients
        - list: "{{ groups.get('thsm_auditors', []) }}"
          need: a host in the group thsm_auditors
        - list: "{{ thsm_fixed.custodians }}"
          need: the custodians' public files in thsm_custodians. Without custodians, no key has a backup
      loop_control:
        label: "{{ item.need }}"

    - name: Require the custodians' public files
      ansible.builtin.assert:
        that: lookup('file', item, errors='ignore') | default('', true) != ''
        fail_msg: The controller cannot read {{ item }}. Correct thsm_custodians.
        quiet: true
      loop: "{{ thsm_fixed.custodians }}"

- name: Check what the signers need
  when: thsm_fixed.standby is not none
  block:
    - name: Require two name servers, addresses and zones
      ansible.builtin.assert:
        that:
          - thsm_signers | length == 2 and thsm_signers | intersect(groups.get('thsm_clients', [])) | length == 2
          - thsm_dns.signers | map(attribute='address') | unique | list | length == 2
          - thsm_dns.secondaries | length > 0 and thsm_dns.parents | length > 0 and thsm_dns_names | length > 0
          - thsm_dns_addresses | reject('match', '([0-9]+([.][0-9]+){3}|[0-9a-fA-F]*:[0-9a-fA-F:.]+)(@[0-9]+)?$') | list == []
          - thsm_dns_names | reject('match', '[A-Za-z0-9_./-]+$') | list == []
        fail_msg: >-
          Correct thsm_standby. It needs two hosts of thsm_clients as signers, and at least one secondary, parent, and zone or catalog.
          Write each address as ADDRESS or ADDRESS@PORT, and each zone in ASCII.
        quiet: true
      vars:
        thsm_dns: "{{ thsm_fixed.standby }}"
        thsm_dns_names: "{{ thsm_dns.zones + thsm_dns.catalogs }}"
        thsm_dns_addresses: "{{ thsm_dns.signers | map(attribute='address') | list + [thsm_dns.source] + thsm_dns.secondaries + thsm_dns.parents }}"
