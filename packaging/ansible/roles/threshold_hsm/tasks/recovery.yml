# The passphrase is missing if an earlier run was interrupted, and the node has rebooted since. A new one replaces it.
- name: Replace a lost recovery passphrase
  ansible.builtin.command:
    argv: [thsm, node, seal, "--recovery-out={{ thsm_recovery_file }}"]
    creates: "{{ thsm_recovery_file }}"
  throttle: 1

- name: Read the recovery passphrase
  ansible.builtin.slurp:
    src: "{{ thsm_recovery_file }}"
  register: thsm_passphrase
  no_log: true

- name: Store it on the controller
  delegate_to: localhost
  become: false
  block:
    - name: Create the directory for the passphrases
      ansible.builtin.file:
        path: "{{ thsm_fixed.recovery_dir }}"
        state: directory
        mode: "0700"
      throttle: 1

    # An earlier file may belong to another cluster's host of the same name.
    - name: Write the passphrase
      ansible.builtin.copy:
        content: "{{ thsm_passphrase.content | b64decode }}"
        dest: "{{ thsm_fixed.recovery_dir }}/{{ thsm_fixed.host }}"
        mode: "0600"
        backup: true
      no_log: true

    - name: Flush it to the disk
      ansible.builtin.command: sync
      changed_when: false

- name: Remove it from the node
  ansible.builtin.file:
    path: "{{ thsm_recovery_file }}"
    state: absent

- name: Name the file with the node's recovery passphrase
  ansible.builtin.debug:
    msg: Copy the passphrase from {{ thsm_fixed.recovery_dir }}/{{ thsm_fixed.host }} on the controller to paper, and delete that file.
