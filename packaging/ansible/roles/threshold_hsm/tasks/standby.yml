# Follows docs/guides/setup.md. It replaces no file that an operator has written, and leaves the activation to the operator.
- name: Find the hosts that have joined
  ansible.builtin.stat:
    path: /etc/thsm/cluster.toml
    get_checksum: false
  register: thsm_member

- name: Configure the signers
  when: thsm_fixed.host in thsm_signers and thsm_member.stat.exists
  vars:
    thsm_both: "{{ thsm_signers | map('extract', hostvars) | map(attribute='thsm_tsig', default={}) | list }}"
    thsm_tsig_names: [source, signers, secondaries]
  block:
    # A new key is only a candidate. It is used if neither signer has that file.
    - name: Read the TSIG keys, and generate the missing ones
      ansible.builtin.shell:
        cmd: if [ -e {{ item }}.tsig ]; then cat {{ item }}.tsig; else keymgr -t {{ item }} && exit 3; fi
        chdir: /etc/knot
      loop: "{{ thsm_tsig_names }}"
      register: thsm_keys
      changed_when: false
      failed_when: thsm_keys.rc not in [0, 3]
      no_log: true

    - name: Offer them to the other signer
      ansible.builtin.set_fact:
        thsm_tsig: "{{ dict(thsm_tsig_names | zip(thsm_keys.results)) }}"
      no_log: true

    - name: Show why the signer is left alone
      ansible.builtin.debug:
        msg: NOT CONFIGURED. Both signers must have joined, and must be in the same run.
      when: thsm_both is not all

    - name: Write Knot's files
      ansible.builtin.import_tasks: signer.yml
      when: thsm_both is all
