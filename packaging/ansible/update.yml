# Updates one machine at a time, and stops at the first failure. See docs/install/ansible.md.
- name: Update Threshold HSM
  hosts: thsm_servers:thsm_nodes:thsm_clients:thsm_auditors:thsm_workstation
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Update this machine
      ansible.builtin.import_role:
        name: threshold_hsm
        tasks_from: update

# This follows the last update, because the steps need every machine on the new release.
- name: Report the features that are off
  hosts: thsm_servers:thsm_nodes:thsm_clients:thsm_auditors:thsm_workstation
  become: true
  gather_facts: false
  tasks:
    # The update is complete, so a failure here is only shown.
    - name: Compare the cluster with a new one
      ansible.builtin.command: thsm cluster upgrade --dry-run
      register: thsm_features
      changed_when: false
      failed_when: false

    - name: Name the steps that finish the upgrade
      ansible.builtin.debug:
        msg: "{{ thsm_features.stdout_lines + thsm_features.stderr_lines }}"
      when: thsm_features.rc | default(0) != 0
