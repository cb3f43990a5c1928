# The directory on the controller that has the packages, or else the URL of your apt repository.
thsm_repository: "{{ role_path }}/../../../../dist/release"
# Only for a URL: the repository's threshold-hsm.asc on the controller.
thsm_repository_key: ""

# This host's name as a node, client or auditor. An auditor on a node's host has the prefix audit-.
thsm_name: "{{ inventory_hostname_short }}"
# Its name as a NATS server, and the host names or addresses at which the members reach that server.
thsm_server_name: "nats-{{ thsm_name }}"
thsm_server_hosts: ["{{ inventory_hostname }}"]
# Files on a new name server. The role generates the PIN there, unless that file exists.
thsm_pin_file: /var/lib/thsm.pin
# A recovery passphrase opens the identity or the shares on the same host, so it stays in memory.
thsm_recovery_file: /dev/shm/thsm.recovery
# Whether a new node with a TPM is sealed, and the directory on the controller that gets its recovery passphrase.
thsm_seal: true
thsm_recovery_dir: ~/thsm-recovery

# Set this only if the inventory has the whole cluster. The role then creates the cluster, and nobody compares its code.
thsm_cluster_name: ""
# The custodians' public files on the controller.
thsm_custodians: []
# The token that all name servers may use.
thsm_token: dns
# Further arguments of thsm cluster new, one for each item.
thsm_cluster_flags: []
# The user on the workstation who owns the cluster's directory, and that directory. The role creates a missing user.
thsm_admin: thsm-admin
thsm_cluster_dir: "/home/{{ thsm_admin }}/cluster"

# For hosts that join a cluster which this run does not create: the file on the controller that gets their lines,
# the bundle on the controller, and the code that the administrators have compared.
thsm_lines_file: "{{ inventory_dir }}/lines.txt"
thsm_bundle: ""
thsm_code: ""

# Set this for all hosts to configure the signers of docs/guides/setup.md.
# inventory.example.yml shows its form.
thsm_standby: null

# The units of DNS servers that an update may restart if it has replaced the PKCS#11 module: knot or named.
thsm_restart_signers: []
# The codes of the status warnings that do not stop an update, besides restart-needed.
thsm_accepted_warnings: []
# Whether an update may restart a node or NATS server without which signing stops.
thsm_allow_outage: false
# How often an update checks the status, five seconds apart, before it gives up.
thsm_status_attempts: 40
