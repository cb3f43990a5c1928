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

- name: Set up the signer, unless an operator has configured Knot
  ansible.builtin.shell:
    cmd: |
      set -e -o pipefail
      if [ -e thsm.conf ]; then
        :
      elif cmp -s knot.conf knot.conf.thsm; then
        # The role of 0.6.0 wrote both. From thsm.conf, the command takes the policy, and checks the parity of the serials.
        mv knot.conf thsm.conf
        trap 'mv thsm.conf knot.conf' ERR
      else
        packaged=$(dpkg-query -W -f '${Conffiles}' knot)
        [ ! -e knot.conf ] || [[ $packaged == *" /etc/knot/knot.conf $(md5sum <knot.conf | cut -c 1-32)"* ]] || exit 100
        # Knot may still have zones: it prefers a configuration database, and can be given another file.
        [ ! -e /var/lib/knot/confdb ] && [ -z "$(knotc zone-status 2>/dev/null)" ] || exit 100
      fi
      thsm --json knot setup {{ thsm_setup_flags }}
    executable: /bin/bash
    chdir: /etc/knot
  register: thsm_setup
  changed_when: thsm_setup.rc == 0 and (thsm_setup.stdout | from_json).hasChanged
  failed_when: thsm_setup.rc not in [0, 100]

- name: Show why Knot is left alone
  ansible.builtin.debug:
    msg: KEPT your configuration of Knot. The inventory stands for thsm knot setup {{ thsm_setup_flags }}
  when: thsm_setup.rc == 100

- name: Use the new configuration
  when: thsm_setup.rc == 0 and (thsm_setup.stdout | from_json).hasChanged
  block:
    - name: Restart Knot
      ansible.builtin.systemd:
        name: knot
        state: restarted

    - name: Save the settings for the source and the secondaries beside the inventory
      ansible.builtin.copy:
        content: "{{ (thsm_setup.stdout | from_json)[item] }}\n"
        dest: "{{ thsm_fixed.lines_file | dirname }}/knot-{{ item }}.conf"
        mode: "0644"
      loop: [source, secondary]
      delegate_to: localhost
      become: false
      when: thsm_fixed.host == thsm_signers[0]
