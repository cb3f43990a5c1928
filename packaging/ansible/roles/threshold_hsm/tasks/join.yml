# Every new host gets its bundle and code before the first one joins, because no later run creates the cluster.
- name: Prepare a new host
  when: thsm_is_new
  vars:
    thsm_offers: >-
      {{ ([thsm_fixed.host] + groups.get('thsm_workstation', [])) | map('extract', hostvars) | map(attribute='thsm_offer', default={}) | select | list }}
  block:
    - name: Create the directory for the bundle
      ansible.builtin.file:
        path: "{{ thsm_pending }}"
        state: directory
        mode: "0755"

    - name: Copy the bundle
      ansible.builtin.copy:
        content: "{{ (thsm_offers[0].bundle | b64decode if thsm_offers else lookup('file', thsm_fixed.bundle)) | string }}"
        dest: "{{ thsm_pending }}/cluster.bundle"
        mode: "0644"
      when: thsm_offers != [] or thsm_fixed.bundle != ''

    - name: Copy the code
      ansible.builtin.copy:
        content: "{{ thsm_offers[0].code if thsm_offers else thsm_code }}\n"
        dest: "{{ thsm_pending }}/code"
        mode: "0644"
      when: thsm_offers != [] or (thsm_fixed.bundle != '' and thsm_code != '')

    - name: Discard the code of an earlier attempt
      ansible.builtin.file:
        path: "{{ thsm_pending }}/code"
        state: absent
      when: thsm_offers == [] and thsm_fixed.bundle != '' and thsm_code == ''

- name: Find the hosts that are ready to join
  ansible.builtin.stat:
    path: "{{ thsm_pending }}/code"
  register: thsm_ready

- name: Write the lines for the admin workstation
  ansible.builtin.copy:
    content: |
      {% for host in thsm_members %}{% for line in hostvars[host].thsm_lines | default([]) %}
      {{ line }}
      {% endfor %}{% endfor %}
    dest: "{{ thsm_fixed.lines_file }}"
    mode: "0644"
  delegate_to: localhost
  become: false
  throttle: 1
  when: thsm_is_new and not thsm_ready.stat.exists and thsm_fixed.bundle == ''

- name: Review the bundle
  ansible.builtin.command: thsm join {{ thsm_pending }}/cluster.bundle --dry-run
  register: thsm_review
  changed_when: false
  when: thsm_is_new and not thsm_ready.stat.exists and thsm_fixed.bundle != ''

- name: Join with the confirmed code
  when: thsm_ready.stat.exists
  vars:
    thsm_seals: "{{ 'thsm_nodes' in group_names and thsm_seal | bool and thsm_tpm.stat.exists }}"
  block:
    - name: Look for a TPM
      ansible.builtin.stat:
        path: /dev/tpmrm0
        get_checksum: false
      register: thsm_tpm

    - name: Install the libraries for the TPM
      ansible.builtin.apt:
        name: tpm2-tools
      when: thsm_seals

    - name: Discard the recovery passphrase of an interrupted sealing
      ansible.builtin.shell:
        cmd: thsm node seal --check --recovery-source {{ thsm_recovery_file | quote }} || rm {{ thsm_recovery_file | quote }}
        removes: "{{ thsm_recovery_file }}"
      when: thsm_seals

    - name: Write the configuration, and start the services
      ansible.builtin.shell:
        cmd: >-
          thsm join cluster.bundle --code "$(cat code)"
          {{ '--recovery-out=' ~ thsm_recovery_file | quote if thsm_seals else '' if thsm_seal | bool else '--no-seal' }}
        chdir: "{{ thsm_pending }}"
      register: thsm_joined
      # Exit code 3 means that the host has joined, and has a fault.
      changed_when: thsm_joined.rc in [0, 3]
      # A failure here would leave the other hosts pending, although they have joined.
      failed_when: false

    - name: Move a sealed node's recovery passphrase to the controller
      ansible.builtin.import_tasks: recovery.yml
      when: thsm_joined.rc in [0, 3] and thsm_seals

    - name: Record that the host has joined
      ansible.builtin.file:
        path: "{{ thsm_pending }}"
        state: absent
      when: thsm_joined.rc in [0, 3]

    - name: Report a failure or a fault
      ansible.builtin.fail:
        msg: "{{ thsm_joined.stderr_lines + thsm_joined.stdout_lines }}"
      when: thsm_joined.rc != 0
