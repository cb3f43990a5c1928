- name: Require one machine at a time
  ansible.builtin.assert:
    that: ansible_play_batch | length == 1
    fail_msg: "Add serial: 1 to the play, because restarting several machines together stops signing."
    quiet: true

- name: Check the settings
  ansible.builtin.import_tasks: settings.yml

- name: Configure apt
  ansible.builtin.import_tasks: repository.yml

- name: Look for newer packages
  ansible.builtin.apt: &upgrade
    name: "{{ thsm_packages }}"
    state: latest
    only_upgrade: true
  check_mode: true
  register: thsm_newer

- name: Install and activate them
  when: not ansible_check_mode
  vars:
    thsm_has_newer: "{{ thsm_newer is changed }}"
    thsm_restarts: "{{ (thsm_doctor.stdout | from_json).findings | selectattr('code', '==', 'RESTART_NEEDED') | list }}"
    # A finding has no units while another fault makes the restart unsafe.
    thsm_stale_units: >-
      {{ thsm_restarts | map(attribute='units', default=[]) | flatten | map('regex_replace', '[.]service$', '') | list }}
    # The doctor only selects among the known units. Root does not run its commands.
    thsm_stale: "{{ (thsm_units + thsm_restart_signers) | select('in', thsm_stale_units) | list }}"
  block:
    # The package restarts the daemon and the agent.
    - name: Wait for a healthy cluster
      ansible.builtin.import_tasks: healthy.yml
      vars:
        thsm_moment: before the upgrade
      when: thsm_has_newer

    - name: Upgrade the packages
      ansible.builtin.apt: *upgrade
      when: thsm_has_newer

    # This also finds what an interrupted run, or an update of a system library, has left.
    - name: Find the processes that run replaced code
      ansible.builtin.command: thsm --json doctor
      register: thsm_doctor
      changed_when: false
      failed_when: thsm_doctor.rc not in [0, 3]

    - name: Restart them
      ansible.builtin.import_tasks: restart.yml
      when: thsm_stale != []

    - name: Wait until the machine works again
      ansible.builtin.import_tasks: healthy.yml
      vars:
        thsm_moment: after the update

    - name: Name the services that you must restart yourself
      ansible.builtin.debug:
        msg: "{{ item }} still runs replaced code. Run systemctl restart {{ item }} on one machine at a time."
      loop: "{{ thsm_stale_units | reject('match', '.*[.]socket$') | difference(thsm_stale) if not ansible_check_mode else [] }}"
