# Updates one machine at a time, and stops at the first failure. See docs/install/ansible.md.
- name: Update Threshold HSM
  hosts: thsm_nodes:thsm_clients:thsm_servers:thsm_auditors:thsm_workstation
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Update this machine
      ansible.builtin.import_role:
        name: threshold_hsm
        tasks_from: update
