# Any module's result can carry facts. As variables, they would let a host choose which of the controller's files the role reads and writes.
- name: Let no host set the role's variables
  ansible.builtin.assert:
    that: not lookup('config', 'INJECT_FACTS_AS_VARS')
    fail_msg: Set ANSIBLE_INJECT_FACT_VARS=false in the environment. See docs/install/ansible.md.
    quiet: true

- name: Require a repository
  ansible.builtin.assert:
    that: thsm_repository != '' and thsm_repository_key != ''
    fail_msg: Set thsm_repository and thsm_repository_key. See docs/install/ansible.md.
    quiet: true

- name: Trust the repository's key
  ansible.builtin.copy:
    src: "{{ thsm_repository_key }}"
    dest: /etc/apt/keyrings/threshold-hsm.asc
    mode: "0644"

- name: Add the repository
  ansible.builtin.copy:
    content: "deb [signed-by=/etc/apt/keyrings/threshold-hsm.asc] {{ thsm_repository }} ./\n"
    dest: /etc/apt/sources.list.d/threshold-hsm.list
    mode: "0644"
  register: thsm_source

# By default, apt keeps an old list if it cannot fetch or verify the new one, and so would miss a security update.
- name: Read the repository
  ansible.builtin.command: >-
    apt-get update --error-on=any --no-list-cleanup
    -o Dir::Etc::sourcelist=sources.list.d/threshold-hsm.list -o Dir::Etc::sourceparts=-
  changed_when: false
  check_mode: false
  when: not (ansible_check_mode and thsm_source is changed)
