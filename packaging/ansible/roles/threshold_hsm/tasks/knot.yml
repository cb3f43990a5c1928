- name: Look for Knot, and for a client that has joined
  ansible.builtin.command: test -e /usr/sbin/keymgr -a -e /etc/thsm/cluster.toml
  register: thsm_knot
  changed_when: false
  failed_when: false

# A name server with a configuration of its own may keep the PIN elsewhere.
- name: Give Knot access
  when: thsm_knot.rc == 0 and (thsm_is_new or thsm_ready.stat.exists or thsm_fixed.host in thsm_signers)
  block:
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
