# Adds the host thsm_newcomer to the token. A change of the roster adds only one member.
- name: Propose the new name server
  when: thsm_fixed.creates | bool
  vars:
    thsm_present: "{{ ((thsm_before.stdout | from_json).tokens | selectattr('name', '==', thsm_token) | first).clients }}"
    thsm_is_due: "{{ thsm_present is not contains(thsm_new_name) }}"
  block:
    - name: Read the token's clients
      ansible.builtin.command: &status
        argv: "{{ thsm_as_admin + ['status', '--as', thsm_cluster_dir ~ '/workstation/operator.toml'] }}"
      register: thsm_before
      changed_when: false
      failed_when: thsm_before.rc not in [0, 3]

    # The change sets the whole list of the token's clients, which may differ from the inventory.
    # If an interrupted run has added the host, it needs only a current bundle.
    - name: Propose the roster
      ansible.builtin.command:
        argv: >-
          {{ thsm_as_admin + ['cluster', 'change' if thsm_is_due else 'bundle', '--dir', thsm_cluster_dir]
             + (['--wait', '0', '--token', thsm_token ~ '=' ~ (thsm_present + [thsm_new_name]) | join(',')] if thsm_is_due else [])
             + hostvars[thsm_newcomer].thsm_lines }}
      register: thsm_proposed
      changed_when: true

    - name: Require the line of a client
      ansible.builtin.assert:
        that: (thsm_proposed.stdout | from_json).added | map(attribute='role') | list == ['client']
        fail_msg: "{{ thsm_newcomer }} has returned the line of another role. It may be compromised. Nothing was approved."
        quiet: true
      when: thsm_is_due

    - name: Read the bundle
      ansible.builtin.import_tasks: bundle.yml

    - name: Offer the bundle to the new host
      ansible.builtin.set_fact:
        thsm_proposal:
          bundle: "{{ thsm_read.stdout }}"
          code: "{{ (thsm_proposed.stdout | from_json).proposal[:40] if thsm_is_due else '' }}"

# Only this host uses the code that it returns. The nodes get theirs from the controller.
- name: Prepare the new host to join
  when: thsm_fixed.host == thsm_newcomer
  block:
    - name: Review the bundle
      ansible.builtin.command:
        cmd: thsm --json join - --dry-run
        stdin: "{{ hostvars[thsm_workstation].thsm_proposal.bundle | b64decode | string }}"
      register: thsm_review
      changed_when: false

    - name: Record the bundle and its code
      ansible.builtin.set_fact:
        thsm_offer:
          bundle: "{{ hostvars[thsm_workstation].thsm_proposal.bundle }}"
          code: "{{ (thsm_review.stdout | from_json).code }}"

# Once the roster is in force, the remaining nodes have nothing to approve. The next task fails if too few have approved.
- name: Approve the roster
  ansible.builtin.command:
    argv:
      [thsm, node, approve, --confirm, "--code={{ hostvars[thsm_workstation].thsm_proposal.code }}"]
  register: thsm_approved
  changed_when: thsm_approved.rc == 0
  failed_when: false
  when: "'thsm_nodes' in group_names and hostvars[thsm_workstation].thsm_proposal.code != ''"

- name: Wait until the roster is in force
  ansible.builtin.command: *status
  register: thsm_adopted
  changed_when: false
  failed_when: thsm_adopted.rc not in [0, 3]
  until: thsm_new_name in (thsm_adopted.stdout | from_json).machines | map(attribute='name')
  retries: 10
  delay: 3
  when: thsm_fixed.creates | bool
