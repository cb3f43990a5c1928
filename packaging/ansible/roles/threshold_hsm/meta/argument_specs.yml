# Ansible checks these before the role's first task. defaults/main.yml has the defaults and the details.
argument_specs:
  main:
    short_description: Install the hosts that have not joined yet
    options:
      thsm_repository: &repository
        description: The controller's directory with the packages, or the URL of your apt repository.
      thsm_repository_key: &repository_key
        description: The repository's public key on the controller.
      thsm_name:
        description: The host's name as a node, client or auditor.
      thsm_server_name:
        description: The host's name as a NATS server.
      thsm_server_hosts:
        description: The host names or addresses of that server.
        type: list
        elements: str
      thsm_pin_file:
        description: The file with a name server's PIN.
      thsm_recovery_file:
        description: The file for a new host's recovery passphrase.
      thsm_seal:
        description: Whether a new node with a TPM is sealed.
        type: bool
      thsm_recovery_dir:
        description: The directory on the controller for the nodes' recovery passphrases.
      thsm_cluster_name:
        description: The name of the cluster that the role creates.
      thsm_custodians:
        description: The custodians' public files on the controller.
        type: list
        elements: str
      thsm_token:
        description: The token of all name servers.
      thsm_cluster_flags:
        description: Further arguments of thsm cluster new.
        type: list
      thsm_admin:
        description: The user who owns the cluster's directory.
      thsm_cluster_dir:
        description: The cluster's directory on the workstation.
      thsm_lines_file:
        description: The file on the controller for the new hosts' lines.
      thsm_bundle:
        description: The cluster's bundle on the controller.
      thsm_code:
        description: The code that the administrators have compared.
      thsm_standby:
        description: The servers and zones of the reference DNS setup. Each address is ADDRESS or ADDRESS@PORT.
        type: dict
        options:
          signers:
            description: The two signers. Keep their order, because the first one uses the even serials.
            type: list
            elements: dict
            required: true
            options:
              host:
                description: The inventory name of a host in thsm_clients.
                required: true
              address:
                description: The address on which Knot listens.
                required: true
          source:
            description: The address of the source of the unsigned zones.
            required: true
          secondaries:
            description: The addresses of all servers that transfer from the signers.
            type: list
            elements: str
            required: true
          parents:
            description: The addresses of the parent's servers, or of one validating resolver.
            type: list
            elements: str
            required: true
          zones:
            description: The zones to sign.
            type: list
            elements: str
          catalogs:
            description: The source's catalog zones, whose members are signed too.
            type: list
            elements: str
          policy:
            description: Settings of Knot's policy, each as ITEM=VALUE.
            type: list
            elements: str
  update:
    short_description: Update one machine
    options:
      thsm_repository: *repository
      thsm_repository_key: *repository_key
      thsm_restart_signers:
        description: The units of DNS servers that the update may restart.
        type: list
        elements: str
      thsm_accepted_warnings:
        description: The codes of the status warnings that do not stop the update.
        type: list
        elements: str
      thsm_allow_outage:
        description: Whether the update may interrupt signing.
        type: bool
      thsm_status_attempts:
        description: How often the update checks the status.
        type: int
