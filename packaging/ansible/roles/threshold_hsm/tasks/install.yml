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

- name: Join the cluster
  ansible.builtin.import_tasks: join.yml
  when: thsm_roles != [] and not ansible_check_mode

# An import would print its skipped tasks after the message NOT JOINED.
- name: Set up the signers
  ansible.builtin.include_tasks: standby.yml
  when: thsm_signers != [] and not ansible_check_mode
