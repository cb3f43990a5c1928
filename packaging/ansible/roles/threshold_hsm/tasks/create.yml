- name: Create the owner of the cluster's directory
  ansible.builtin.user:
    name: "{{ thsm_admin }}"

- name: Copy the custodians' public files
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/lib/thsm-custodians/
    mode: "0644"
    directory_mode: "0755"
    validate: thsm custodian show %s
  loop: "{{ thsm_fixed.custodians }}"

- name: Create the cluster's directory
  ansible.builtin.command:
    argv: >-
      {{ ['runuser', '-u', thsm_admin, '--', 'thsm', '--json', 'cluster', 'new']
         + thsm_members | map('extract', hostvars, 'thsm_lines') | flatten
         + ['--custodians'] + thsm_fixed.custodians | map('basename') | list
         + ['--name', thsm_cluster_name, '--out', thsm_cluster_dir, '--token', thsm_token ~ '=' ~ thsm_client_names]
         + thsm_cluster_flags | map('string') | list }}
    chdir: /var/lib/thsm-custodians
  vars:
    thsm_client_names: "{{ groups.get('thsm_clients', []) | sort | map('extract', hostvars, ['thsm_fixed', 'name']) | join(',') }}"
  register: thsm_created
  changed_when: thsm_created.rc == 0 and (thsm_created.stdout | from_json).changed

- name: Require the inventory's members, with their roles and addresses
  ansible.builtin.assert:
    that:
      - thsm_actual | sort == thsm_members | map('extract', hostvars, 'thsm_enrolled_as') | flatten | sort
      # A server gets certificates for every address in its line.
      - thsm_addresses == groups.thsm_servers | sort | map('extract', hostvars, ['thsm_fixed', 'server_hosts']) | list
    fail_msg: >-
      The members differ from the inventory: {{ thsm_actual | join(', ') }}, with servers at {{ thsm_addresses }}.
      A host may be compromised. No host has joined. Delete {{ thsm_cluster_dir }} before the next run.
    quiet: true
  vars:
    thsm_listed: "{{ (thsm_created.stdout | from_json).members }}"
    thsm_addresses: "{{ thsm_listed | selectattr('role', '==', 'server') | map(attribute='hosts') | list }}"
    thsm_actual: "{{ thsm_listed | map(attribute='role') | zip(thsm_listed | map(attribute='name')) | map('join', ' ') | list }}"

- name: Show the command's warnings
  ansible.builtin.debug:
    var: thsm_created.stderr_lines
  when: thsm_created.stderr != ''

- name: Name the renewal timer
  ansible.builtin.command:
    argv: [systemd-escape, --template=thsm-renew@.timer, --path, "{{ thsm_cluster_dir }}"]
  register: thsm_timer
  changed_when: false

- name: Renew the certificates automatically
  ansible.builtin.systemd:
    name: "{{ thsm_timer.stdout }}"
    enabled: true
    state: started

- name: Read the bundle
  ansible.builtin.import_tasks: bundle.yml

- name: Offer the bundle to the hosts
  ansible.builtin.set_fact:
    thsm_offer:
      bundle: "{{ thsm_read.stdout }}"
      code: "{{ (thsm_created.stdout | from_json).code }}"
