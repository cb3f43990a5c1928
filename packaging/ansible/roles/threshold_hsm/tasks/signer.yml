- name: Require the same TSIG keys on both signers
  ansible.builtin.assert:
    that:
      - thsm_found | selectattr('rc', '==', 0) | map(attribute='stdout') | unique | list | length < 2
      # Knot includes the file, so a compromised signer could otherwise add settings to the other one.
      - thsm_found | map(attribute='stdout') | reject('match', thsm_only_key) | list == []
    fail_msg: >-
      /etc/knot/{{ item }}.tsig differs between the signers, or is not the output of keymgr -t {{ item }}.
      Copy the right file to both.
    quiet: true
  vars:
    thsm_found: "{{ thsm_both | map(attribute=item) | list }}"
    thsm_only_key: '(#[ -~]*\n)?key:\n +- id: {{ item }}\n +algorithm: [a-z0-9-]+\n +secret: [A-Za-z0-9+/=]+$'
  loop: "{{ thsm_tsig_names }}"

- name: Write the missing TSIG keys
  ansible.builtin.copy:
    content: "{{ item.stdout }}\n"
    dest: /etc/knot/{{ item.name }}.tsig
    group: knot
    mode: "0640"
    force: false
  loop:
    - name: source
      stdout: "{{ (thsm_both | map(attribute='source') | sort(attribute='rc') | first).stdout }}"
    - name: signers
      stdout: "{{ (thsm_both | map(attribute='signers') | sort(attribute='rc') | first).stdout }}"
    - name: secondaries
      stdout: "{{ (thsm_both | map(attribute='secondaries') | sort(attribute='rc') | first).stdout }}"
  no_log: true

# Earlier releases kept it in the other two files.
- name: Put the PIN where Knot expects it
  ansible.builtin.shell:
    cmd: |
      for pin in /etc/knot/thsm.pin {{ thsm_pin_file | quote }} /root/thsm.pin; do
        [ ! -s "$pin" ] || exec install -m 600 "$pin" /var/lib/thsm.pin
      done
      echo "write the PIN to /var/lib/thsm.pin" >&2; exit 1
    creates: /var/lib/thsm.pin

- name: Let Knot read the PIN
  ansible.builtin.file:
    path: /var/lib/thsm.pin
    group: knot
    mode: "0640"

# thsm join does this only if Knot was installed before.
- name: Let Knot reach the daemon
  ansible.builtin.user:
    name: knot
    groups: thsm
    append: true

- name: Find the PKCS#11 module
  ansible.builtin.command: dpkg-query --listfiles threshold-hsm-module
  register: thsm_module_files
  changed_when: false

- name: Write the proposed configuration
  ansible.builtin.template:
    src: signer.conf.j2
    dest: /etc/knot/knot.conf.thsm
    group: knot
    mode: "0640"
    validate: knotc -c %s conf-check
  vars:
    thsm_module: "{{ thsm_module_files.stdout_lines | select('match', '.*/pkcs11/libthsm-pkcs11[.]so$') | first }}"

# Knot may have zones although knot.conf is the package's: it prefers a configuration database, and can be given another file.
- name: Use it if Knot has never been configured
  ansible.builtin.shell:
    cmd: |
      set -e -o pipefail
      if cmp -s knot.conf knot.conf.thsm; then exit 0; fi
      packaged=$(dpkg-query -W -f '${Conffiles}' knot)
      [ ! -e knot.conf ] || [[ $packaged == *" /etc/knot/knot.conf $(md5sum <knot.conf | cut -c 1-32)"* ]] || exit 4
      [ ! -e /var/lib/knot/confdb ] && [ -z "$(knotc zone-status 2>/dev/null)" ] || exit 4
      install -m 640 -g knot knot.conf.thsm knot.conf
      systemctl restart knot || exit 1
      exit 3
    executable: /bin/bash
    chdir: /etc/knot
  register: thsm_applied
  changed_when: thsm_applied.rc == 3
  failed_when: thsm_applied.rc not in [0, 3, 4]

- name: Name the operator's next step
  ansible.builtin.debug:
    msg: >-
      {{ 'KEPT your configuration of Knot, which differs from the proposal in /etc/knot/knot.conf.thsm.' if thsm_applied.rc == 4 else
         'Knot is configured. Set up the source and the secondaries, and activate one signer. See docs/guides/setup.md.' }}
  when: thsm_applied.rc != 0
