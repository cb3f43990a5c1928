# Waits until this host sees a cluster that can do without it. A status that cannot be read counts as a fault.
- name: Require a healthy cluster
  vars:
    thsm_seen: "{{ thsm_status.stdout | default('{}', true) | from_json }}"
    # These make no restart unsafe, and all but the first can last for days.
    thsm_harmless:
      - restart-needed
      - backup-not-copied
      - ds-awaited
      - ksk-finding
      - ksk-unchecked
      - rehearsal-due
      - refresh-unfinished
    thsm_findings: "{{ thsm_seen.findings | default([]) | rejectattr('code', 'in', thsm_harmless + thsm_accepted_warnings) | list }}"
    # An edited configuration has another code than replaced files, but the same cause.
    thsm_warnings: >-
      {{ thsm_findings | selectattr('cause', 'undefined') | list
         + thsm_findings | selectattr('cause', 'defined') | rejectattr('cause', '==', 'RESTART_NEEDED') | list }}
    # Without keys, status gives no number of spare nodes.
    thsm_lacks_spare: >-
      {{ ('thsm_nodes' in group_names and thsm_seen.standing.nodes.spare | default(1) < 1)
         or ('thsm_servers' in group_names and thsm_seen.standing.servers.spare | default(0) < 1) }}
    thsm_is_fit: >-
      {{ thsm_seen.standing.signing | default('') == 'works' and thsm_warnings == []
         and (thsm_allow_outage | bool or not thsm_lacks_spare | bool) }}
  block:
    - name: Check the status {{ thsm_moment }}
      ansible.builtin.command: thsm --json status
      register: thsm_status
      changed_when: false
      failed_when: false
      # The JSON has every key. The next task shows what matters.
      no_log: true
      until: thsm_is_fit | bool
      retries: "{{ thsm_status_attempts }}"
      delay: 5
      ignore_errors: true

    # With failed_when, Ansible counts the task above as successful even after its last attempt.
    - name: Stop the update
      when: not thsm_is_fit | bool
      ansible.builtin.fail:
        msg:
          stopped: >-
            The update has stopped {{ thsm_moment }} of {{ inventory_hostname }}, because the cluster has a fault
            or cannot spare this machine. See "If the update stops" in docs/install/ansible.md.
          status: "{{ thsm_seen.standing.summary | default(thsm_status.stderr) | default(thsm_status.msg, true) }}"
          warnings: "{{ thsm_warnings }}"
