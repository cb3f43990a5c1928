- name: Generate the PIN on the name server
  ansible.builtin.shell:
    cmd: |
      set -e
      umask 077
      pin={{ thsm_pin_file | quote }}
      [ -s "$pin" ] || { head -c 18 /dev/urandom | base64 >"$pin"; sync "$pin"; }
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

- name: Collect the public lines
  ansible.builtin.set_fact:
    thsm_lines: "{{ thsm_enrolled.results | map(attribute='stdout') | map('from_json') | map(attribute='line') | list }}"
    # Other hosts cannot read this host's defaults.
    thsm_enrolled_name: "{{ thsm_name }}"

- name: Name the file with the recovery passphrase
  ansible.builtin.debug:
    msg: Write the passphrase in {{ thsm_recovery_file }} on paper, and delete that file. The PIN is in {{ thsm_pin_file }}.
  when: "'thsm_clients' in group_names and thsm_enrolled is changed"
