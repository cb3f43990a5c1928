- name: Trust the repository's key
  ansible.builtin.copy:
    src: "{{ thsm_fixed.repository_key }}"
    dest: /etc/apt/keyrings/threshold-hsm.asc
    mode: "0644"

- name: Add the repository
  ansible.builtin.copy:
    content: "deb [signed-by=/etc/apt/keyrings/threshold-hsm.asc] {{ thsm_repository }} ./\n"
    dest: /etc/apt/sources.list.d/threshold-hsm.list
    mode: "0644"
  register: thsm_source

# By default, apt keeps an old list if it cannot fetch or verify the new one, and so would miss a security update.
# The module apt cannot prevent that, or read only one source.
- name: Read the repository
  ansible.builtin.command: >-
    apt update --error-on=any --no-list-cleanup
    -o Dir::Etc::sourcelist=sources.list.d/threshold-hsm.list -o Dir::Etc::sourceparts=-
  changed_when: false
  check_mode: false
  when: not (ansible_check_mode and thsm_source is changed)
