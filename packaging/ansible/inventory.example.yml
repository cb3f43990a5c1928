# The cluster of docs/start/production.md. roles/threshold_hsm/defaults/main.yml describes all variables.
all:
  vars:
    thsm_cluster_name: zones
    # Each NATS server needs twice the storage as free disk space.
    thsm_cluster_flags: [--storage, 20GiB, --zones, 100]
    thsm_custodians:
      - "{{ inventory_dir }}/anna.custodian.toml"
      - "{{ inventory_dir }}/bert.custodian.toml"
      - "{{ inventory_dir }}/carla.custodian.toml"
    # For a pair of signers, uncomment this, and add both hosts to thsm_clients.
    # thsm_standby:
    #   signers:
    #     - { host: signer1.example.net, address: 192.0.2.11 }
    #     - { host: signer2.example.net, address: 192.0.2.12 }
    #   source: 192.0.2.10
    #   secondaries: [198.51.100.1, 198.51.100.2]
    #   parents: [203.0.113.1] # a validating resolver
    #   catalogs: [catalog.invalid] # or zones: [example.com]
    #   policy: [] # such as [algorithm=rsasha256, nsec3=on]
  children:
    thsm_nodes:
      hosts:
        n[1:4].example.net:
    thsm_servers:
      hosts:
        n[1:3].example.net:
    thsm_auditors:
      hosts:
        n4.example.net:
    thsm_clients:
      hosts:
        ns1.example.net:
    thsm_workstation:
      hosts:
        localhost:
          ansible_connection: local
