- name: Require the packages, or the repository's key
  ansible.builtin.assert:
    that: query('fileglob', thsm_fixed.repository ~ '/threshold-hsm_*.deb') != [] if thsm_is_local else thsm_fixed.repository_key != ''
    fail_msg: >-
      {{ thsm_fixed.repository | realpath ~ ' has no packages: run bin/release, or set thsm_repository.'
         if thsm_is_local else 'Set thsm_repository_key.' }}
    quiet: true

# Earlier versions stay, so that you can return to them.
- name: Give the host its packages
  when: thsm_is_local
  block:
    - name: Copy the packages
      ansible.builtin.copy:
        src: "{{ item }}"
        dest: /var/lib/thsm-packages/
        mode: "0644"
        directory_mode: "0755"
      loop: "{{ query('fileglob', *(thsm_packages | map('regex_replace', '^', thsm_fixed.repository ~ '/') | map('regex_replace', '$', '_*.deb'))) }}"
      loop_control:
        label: "{{ item | basename }}"

    - name: List them for apt
      ansible.builtin.shell:
        cmd: |
          set -e -o pipefail
          umask 022
          for file in *.deb; do
            dpkg-deb --field "$file"
            printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$file" "$(stat -c %s "$file")" "$(sha256sum <"$file" | cut -c 1-64)"
          done >Packages
        executable: /bin/bash
        chdir: /var/lib/thsm-packages
      changed_when: false

- name: Trust the repository's key
  ansible.builtin.copy:
    src: "{{ thsm_fixed.repository_key }}"
    dest: /etc/apt/keyrings/threshold-hsm.asc
    mode: "0644"
  when: not thsm_is_local

- name: Add the repository
  ansible.builtin.copy:
    content: >
      deb {{ '[trusted=yes] file:/var/lib/thsm-packages' if thsm_is_local
             else '[signed-by=/etc/apt/keyrings/threshold-hsm.asc] ' ~ thsm_fixed.repository }} ./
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
