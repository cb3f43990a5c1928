thsm_all_roles:
  - group: thsm_servers
    dir: /etc/nats
    enroll: "{{ ['server', thsm_server_name, '--host'] + thsm_server_hosts }}"
    packages: [threshold-hsm-nats]
  - group: thsm_nodes
    dir: /etc/thsm
    enroll: [node, "{{ thsm_name }}"]
    packages: []
  - group: thsm_clients
    dir: /etc/thsm
    enroll:
      - client
      - "{{ thsm_name }}"
      - "--pin-source={{ thsm_pin_file }}"
      - "--recovery-out={{ thsm_recovery_file }}"
    packages: [threshold-hsm-module]
  - group: thsm_auditors
    dir: /etc/thsm-auditor
    enroll: [auditor, "{{ 'audit-' if 'thsm_nodes' in group_names else '' }}{{ thsm_name }}"]
    packages: []
thsm_packages: "{{ ['threshold-hsm'] + thsm_roles | map(attribute='packages') | flatten }}"
# All hosts with a role, whatever --limit selects.
thsm_members: >-
  {{ thsm_all_roles | map(attribute='group') | select('in', groups) | map('extract', groups) | flatten | unique | sort }}
# Has the bundle and its code until the host has joined, so that the next run can finish an interrupted one.
thsm_pending: /var/lib/thsm-ansible
thsm_newcomers: >-
  {{ thsm_members | zip(thsm_members | map('extract', hostvars) | map(attribute='thsm_lines', default=[])) | selectattr('1') | map('first') | list }}
thsm_workstation: "{{ groups.get('thsm_workstation', []) | first | default('') }}"
thsm_lead: "{{ hostvars[thsm_workstation].thsm_fixed | default({}) if thsm_workstation else {} }}"
thsm_is_local: "{{ '://' not in thsm_fixed.repository and not thsm_fixed.repository.startswith('file:') }}"
thsm_signers: "{{ (thsm_fixed.standby or {}).signers | default([]) | map(attribute='host') | list }}"
thsm_setup_flags: >-
  {% set dns = thsm_fixed.standby %}{% set own = thsm_signers.index(thsm_fixed.host) -%}
  --token {{ thsm_token | quote }} --listen {{ dns.signers[own].address | quote }} --peer {{ dns.signers[1 - own].address | quote }}
  {{- ' --second' if own == 1 else '' }} --source {{ dns.source | quote }}
  {%- for flag, key in [('secondary', 'secondaries'), ('parent', 'parents'), ('catalog', 'catalogs'), ('zone', 'zones'), ('policy', 'policy')] -%}
  {% for value in dns[key] %} --{{ flag }} {{ value | quote }}{% endfor %}{% endfor %}
thsm_units: [thsm-nats, thsm-agent, thsm-node@node, thsm-pkcs11d, thsm-monitor]
