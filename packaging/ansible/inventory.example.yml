# The small layout, for one team. roles/threshold_hsm/defaults/main.yml describes all variables.
all:
  vars:
    thsm_repository: https://packages.example.org/thsm
    thsm_repository_key: "{{ inventory_dir }}/threshold-hsm.asc"
    thsm_cluster_name: zones
    thsm_cluster_flags: [--storage, 20GiB]
    thsm_custodians:
      - "{{ inventory_dir }}/anna.custodian.toml"
      - "{{ inventory_dir }}/bert.custodian.toml"
      - "{{ inventory_dir }}/carla.custodian.toml"
    # Uncomment this to configure Knot on two name servers, as the active signer and its standby.
    # thsm_standby:
    #   signers:
    #     - { host: ns1.example.net, address: 192.0.2.11 }
    #     - { host: ns2.example.net, address: 192.0.2.12 }
    #   source: 192.0.2.10
    #   secondaries: [198.51.100.1, 198.51.100.2]
    #   parents: [203.0.113.1]
    #   catalogs: [catalog.invalid] # or zones: [example.com]
  children:
    thsm_nodes:
      hosts:
        n[1:4].example.net:
    thsm_servers:
      hosts:
        n[1:3].example.net:
    thsm_clients:
      hosts:
        ns[1:2].example.net:
    thsm_auditors:
      hosts:
        aud.example.net:
    thsm_workstation:
      hosts:
        admin.example.net:
