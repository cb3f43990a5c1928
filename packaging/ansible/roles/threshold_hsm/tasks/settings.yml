# Any module's result can carry facts, and by default a fact overrides the inventory's variable of that name. A compromised
# host could thus choose which of the controller's files the role reads and writes, or which members the cluster gets.
# This task finds the facts from before the role. The next one protects against later facts, because set_fact outranks them.
- name: Let no host set the role's variables
  ansible.builtin.assert:
    that: thsm_forged == []
    fail_msg: >-
      A host has returned facts that override the role's variables: {{ thsm_forged | join(', ') }}. It may be compromised.
    quiet: true
  vars:
    thsm_forged: >-
      {{ thsm_facts | map(attribute='1') | map('select', 'match', 'thsm_|inventory_|group_names$') | map('join', ' ')
         | zip(thsm_facts | map(attribute='0')) | selectattr('0') | map('join', ' on ') | list }}
    thsm_hosts: "{{ (thsm_members + groups.get('thsm_workstation', []) + ansible_play_hosts_all) | unique }}"
    thsm_facts: "{{ thsm_hosts | zip(thsm_hosts | map('extract', hostvars) | map(attribute='ansible_facts', default={})) | list }}"

# A task must take from here whatever affects the controller or another host. In a loop over a module, it must use only
# the item, because the facts of one iteration override even these variables in the next.
- name: Record the settings before the host runs a module
  ansible.builtin.set_fact:
    thsm_roles: "{{ thsm_all_roles | selectattr('group', 'in', group_names) | list }}"
    thsm_fixed:
      host: "{{ inventory_hostname }}"
      name: "{{ thsm_name }}"
      server_hosts: "{{ thsm_server_hosts }}"
      repository: "{{ thsm_repository }}"
      repository_key: "{{ thsm_repository_key }}"
      creates: "{{ thsm_cluster_name != '' and inventory_hostname in groups.get('thsm_workstation', [])[:1] }}"
      is_controller: "{{ ansible_connection | default('') == 'local' }}"
      custodians: "{{ thsm_custodians }}"
      lines_file: "{{ thsm_lines_file }}"
      recovery_dir: "{{ thsm_recovery_dir }}"
      bundle: "{{ thsm_bundle }}"
      standby: "{{ thsm_standby and {'zones': [], 'catalogs': [], 'policy': []} | combine(thsm_standby) }}"
    # Other hosts read these.
    thsm_names: "{{ thsm_all_roles | selectattr('group', 'in', group_names) | map(attribute='enroll.1') | map('string') | list }}"
    thsm_is_new: false
    thsm_lines: []
    thsm_offer: {}
    thsm_proposal: {}
    thsm_tsig: {}
