- name: Check the settings
  ansible.builtin.import_tasks: settings.yml

- name: Find the roles that have joined
  ansible.builtin.stat:
    path: "{{ item }}/cluster.toml"
    get_checksum: false
  loop: "{{ thsm_roles | map(attribute='dir') | list }}"
  register: thsm_configured

# thsm join could restart a host that has joined, or start a node that its administrator has stopped on purpose.
- name: Leave alone a host that has joined
  ansible.builtin.set_fact:
    thsm_is_new: "{{ thsm_roles != [] and thsm_configured.results | selectattr('stat.exists') | list == [] }}"

- name: Check the inventory
  ansible.builtin.import_tasks: check.yml

- name: Configure apt
  ansible.builtin.import_tasks: repository.yml

# A new machine has no lists of Debian's packages. One that cannot fetch them may have the dependencies already.
- name: Read Debian's repositories
  ansible.builtin.command: apt update
  changed_when: false
  failed_when: false
  when: thsm_is_new or thsm_roles == []

- name: Install Knot on a new signer
  ansible.builtin.apt:
    name: knot
  when: thsm_fixed.host in thsm_signers

# Only update.yml upgrades, because it takes one machine at a time.
- name: Install the packages
  ansible.builtin.apt:
    name: "{{ thsm_packages }}"
  when: thsm_is_new or thsm_roles == []

- name: Enroll a new host
  ansible.builtin.import_tasks: enroll.yml
  when: thsm_is_new and not ansible_check_mode

# A host that has joined, has failed or is outside --limit has no lines. The cluster would be a second one, or lack that host.
- name: Create the cluster
  ansible.builtin.import_tasks: create.yml
  when:
    - thsm_fixed.creates | bool
    - thsm_members | map('extract', hostvars) | map(attribute='thsm_lines', default=[]) | reject | list == []

# The nodes approve without a person. Only the controller may propose that, because it has root on them anyway.
- name: Add new name servers to the cluster
  ansible.builtin.include_tasks:
    file: grow.yml
    apply:
      any_errors_fatal: true
  loop: "{{ thsm_newcomers }}"
  loop_control:
    loop_var: thsm_newcomer
  vars:
    thsm_new_name: "{{ hostvars[thsm_newcomer].thsm_fixed.name }}"
    thsm_as_admin: [runuser, -u, "{{ thsm_admin }}", --, thsm, --json]
  when:
    - thsm_lead.creates | default(false) | bool and thsm_lead.is_controller | bool
    - thsm_newcomers != thsm_members
    - thsm_newcomers | reject('in', groups.get('thsm_clients', [])) | list == []
    - thsm_newcomers | select('in', groups.get('thsm_servers', [])) | list == []
    - thsm_members | difference(ansible_play_hosts) == []

- name: Join the cluster
  ansible.builtin.import_tasks: join.yml
  when: thsm_roles != [] and not ansible_check_mode

- name: Let Knot use the token
  ansible.builtin.import_tasks: knot.yml
  when: "'thsm_clients' in group_names and not ansible_check_mode"

- name: Set up the signers
  ansible.builtin.include_tasks: standby.yml
  when: thsm_signers != [] and not ansible_check_mode

# This comes last, so that no skipped task scrolls it away.
- name: Show what a host needs before it can join
  ansible.builtin.debug:
    msg: >-
      {{ thsm_review.stdout_lines + ['NOT JOINED. Check every line, compare the code with the other administrators, and set thsm_code.']
         if thsm_fixed.bundle != '' else
         'NOT JOINED. Send ' ~ thsm_fixed.lines_file ~ ' to the admin workstation, and set thsm_bundle to the bundle that you get back.' }}
  when: thsm_is_new and not ansible_check_mode and not thsm_ready.stat.exists
