- name: Generate the PIN on the name server
  ansible.builtin.shell:
    cmd: |
      set -e -o pipefail
      umask 077
      pin={{ thsm_pin_file | quote }}
      [ -s "$pin" ] || { head -c 18 /dev/urandom | base64 >"$pin"; sync "$pin"; }
    executable: /bin/bash
    creates: /etc/thsm/*.public.toml
  when: "'thsm_clients' in group_names"

- name: Generate the host's keys
  ansible.builtin.command:
    argv: "{{ ['thsm', '--json', 'enroll'] + item.enroll }}"
  loop: "{{ thsm_roles }}"
  loop_control:
    label: "{{ item.enroll[:2] | join(' ') }}"
  register: thsm_enrolled
  changed_when: thsm_enrolled.rc == 0 and (thsm_enrolled.stdout | from_json).changed

# A compromised host could otherwise add members, or flags of thsm cluster new.
- name: Require exactly one line for each role
  ansible.builtin.assert:
    that: thsm_line is string and thsm_line is match('thsm1:' ~ item.enroll[1] | regex_escape ~ ':[A-Za-z0-9_-]+$')
    fail_msg: The host has returned something other than its own line. It may be compromised.
    quiet: true
  vars:
    thsm_line: "{{ (thsm_enrolled.results[thsm_index].stdout | from_json).line }}"
  loop: "{{ thsm_roles }}"
  loop_control:
    index_var: thsm_index
    label: "{{ item.enroll[:2] | join(' ') }}"

- name: Collect the public lines
  ansible.builtin.set_fact:
    thsm_lines: "{{ thsm_enrolled.results | map(attribute='stdout') | map('from_json') | map(attribute='line') | list }}"
    thsm_enrolled_as: "{{ thsm_roles | map(attribute='enroll.0') | zip(thsm_roles | map(attribute='enroll.1')) | map('join', ' ') | list }}"

- name: Name the file with the recovery passphrase
  ansible.builtin.debug:
    msg: Copy the passphrase from {{ thsm_recovery_file }} to paper before the next reboot, and delete that file. The PIN is in {{ thsm_pin_file }}.
  when: "'thsm_clients' in group_names and thsm_enrolled is changed"
