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
