- name: Propose the new name servers
  when: thsm_fixed.creates | bool
  vars:
    thsm_as_admin: [runuser, -u, "{{ thsm_admin }}", --, thsm, --json]
    thsm_status_command: "{{ thsm_as_admin + ['status', '--as', thsm_cluster_dir ~ '/workstation/operator.toml'] }}"
    thsm_new_names: "{{ thsm_newcomers | map('extract', hostvars, ['thsm_fixed', 'name']) | list }}"
  block:
    - name: Read the token's clients
      ansible.builtin.command:
        argv: "{{ thsm_status_command }}"
      register: thsm_before
      changed_when: false
      failed_when: thsm_before.rc not in [0, 3]

    # The change sets the whole list of the token's clients, and the inventory may lack one, or have one without that token.
    - name: Propose the roster
      ansible.builtin.command:
        argv: >-
          {{ thsm_as_admin + ['cluster', 'change', '--dir', thsm_cluster_dir, '--wait', '0', '--token', thsm_token ~ '=' ~ thsm_sharing | join(',')]
             + thsm_newcomers | map('extract', hostvars, 'thsm_lines') | flatten }}
      vars:
        thsm_present: "{{ (thsm_before.stdout | from_json).tokens | selectattr('name', '==', thsm_token) | first }}"
        thsm_sharing: "{{ (thsm_present.clients + thsm_new_names) | unique }}"
      register: thsm_proposed
      changed_when: true

    - name: Read the open proposals
      ansible.builtin.command:
        argv: "{{ thsm_status_command }}"
      register: thsm_after
      changed_when: false
      failed_when: thsm_after.rc not in [0, 3]

    # A new host supplies the code, so it must have no other proposal to choose. After an interrupted run, ours may be in force.
    - name: Require one proposal, which adds only those name servers
      ansible.builtin.assert:
        that:
          - thsm_added | map(attribute='name') | sort == thsm_new_names | sort
          - thsm_added | rejectattr('role', '==', 'client') | list == []
          - thsm_seen.proposals | length == (0 if thsm_new_names[0] in thsm_seen.machines | map(attribute='name') else 1)
        fail_msg: >-
          Another proposal is open, or a new host has returned the line of another role. Nothing was approved.
          Run thsm node approve on the nodes, and reject what you do not expect.
        quiet: true
      vars:
        thsm_seen: "{{ thsm_after.stdout | from_json }}"
        thsm_added: "{{ (thsm_proposed.stdout | from_json).added }}"

    - name: Offer the bundle to the hosts
      ansible.builtin.import_tasks: offer.yml
      vars:
        thsm_offered_code: ""

- name: Ask a new name server for the code
  when: thsm_fixed.host == thsm_newcomers[0]
  block:
    - name: Review the bundle
      ansible.builtin.command:
        cmd: thsm --json join - --dry-run
        stdin: "{{ hostvars[thsm_workstation].thsm_offer.bundle | b64decode | string }}"
      register: thsm_review
      changed_when: false

    - name: Record the code
      ansible.builtin.set_fact:
        thsm_shown_code: "{{ (thsm_review.stdout | from_json).code }}"

# Once the roster is in force, the remaining nodes have nothing to approve. thsm join fails if too few have approved.
- name: Approve the roster
  ansible.builtin.command:
    argv:
      [thsm, node, approve, --confirm, "--code={{ hostvars[thsm_newcomers[0]].thsm_shown_code }}"]
  register: thsm_approved
  changed_when: thsm_approved.rc == 0
  failed_when: false
  when: "'thsm_nodes' in group_names"

- name: Offer the code to the hosts
  ansible.builtin.set_fact:
    thsm_offer: "{{ thsm_offer | combine({'code': hostvars[thsm_newcomers[0]].thsm_shown_code}) }}"
  when: thsm_fixed.creates | bool
