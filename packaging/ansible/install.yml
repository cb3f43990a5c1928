# Installs the hosts that have not joined yet. See docs/install/ansible.md.
- name: Install Threshold HSM
  hosts: thsm_servers:thsm_nodes:thsm_clients:thsm_auditors:thsm_workstation
  become: true
  gather_facts: false
  strategy: linear
  any_errors_fatal: true
  roles:
    - threshold_hsm
