/**
 * @module The stable codes of `thsm doctor`, with what each means and what to do. docs/reference/errors.md is generated from
 * these texts. Backticks mark commands and names.
 */

export const doctorCodes = {
  FILE_MISSING: {
    meaning: "A file that a configuration names does not exist.",
    advice:
      "Correct the path, or restore the file from a backup. If a node has lost its identity or login key, replace the node instead: see docs/operate/members.md, “Replace a node”.",
  },
  FILE_OWNER: {
    meaning:
      "A secret or a directory does not belong to the user that runs the program, or several users can modify a configuration.",
    advice: "Change its owner with `chown`.",
  },
  FILE_MODE: {
    meaning:
      "A program's user lacks access to a file, or other users can read a secret or write a configuration file.",
    advice: "Correct its mode with `chmod`.",
  },
  PROGRAM_UNREADABLE: {
    meaning: "A service's user cannot read or execute its program.",
    advice:
      "Give that user access to every directory in the program's path, or reinstall the program.",
  },
  SETTING_WRONG: {
    meaning: "A program rejects its configuration file, or a setting keeps it from working.",
    advice: "Correct the setting: see docs/reference/configuration.md.",
  },
  KEY_WRONG: {
    meaning:
      "A member's identity or login key is damaged, retired, or not the one in `cluster.toml`.",
    advice:
      "If the member is a node, replace it: see docs/operate/members.md, “Replace a node”. For any other member, restore the file from a backup, or replace the member.",
  },
  RESTART_NEEDED: {
    meaning:
      "A service still uses a program, a library, files or groups that have changed since it started.",
    advice: "Restart or reload it. Restart nodes one at a time.",
  },
  DISK_FULL: {
    meaning:
      "A disk of a node, client, auditor or NATS server is full or nearly full. A full disk stops that member from signing or storing.",
    advice: "See docs/repair/troubleshooting.md, “A full disk”.",
  },
  DISK_READ_ONLY: {
    meaning: "A directory that a service must write is read-only.",
    advice: "Remount the disk, or add `ReadWritePaths` to the systemd unit.",
  },
  DISK_SMALL: {
    meaning:
      "A disk will be full within a year, or a NATS server may store more than its disk can hold.",
    advice: "See docs/operate/storage.md, “Disks”.",
  },
  LOCK_HELD: {
    meaning: "A foreign or frozen process holds the lock of a node's data or of the PIN attempts.",
    advice: "Stop or resume that process. Do not delete the lock file.",
  },
  SWAP: {
    meaning: "Memory that holds secrets may be swapped to disk.",
    advice: "Set `MemorySwapMax=0` in the systemd unit, or disable swap.",
  },
  CORE_DUMPS: {
    meaning: "A crash may write memory that holds secrets to disk.",
    advice: "Set `LimitCORE=0` in the systemd unit.",
  },
  CLOCK_OFF: {
    meaning: "Two clocks differ by more than one second. By default, signing stops at 30 seconds.",
    advice: "Enable NTP: see docs/operate/monitoring.md, “Clocks”.",
  },
  CERTIFICATE_ENDS: {
    meaning:
      "A TLS certificate has expired, expires within 30 days, or is overdue for renewal. Connections to NATS fail once it has expired.",
    advice: "Run `thsm cluster renew`: see docs/operate/credentials.md.",
  },
  CERTIFICATE_CA: {
    meaning: "A member's certificate was not issued by the CA that the member trusts.",
    advice: "Install the cluster's `ca.pem`.",
  },
  CERTIFICATE_WRONG: {
    meaning:
      "A certificate or its key is damaged, they do not belong together, or the host name differs.",
    advice: "Install the certificate again, with `thsm join` if the cluster has a roster.",
  },
  SERVER_AWAY: {
    meaning: "A NATS server is down or unreachable, or the network to it is slow or loses packets.",
    advice: "See docs/repair/troubleshooting.md, “NATS is unreachable”.",
  },
  AGENT: {
    meaning:
      "The agent of a NATS server is down, has not applied the newest roster, or has a warning.",
    advice: "See docs/repair/troubleshooting.md, “An agent is down or behind”.",
  },
  SERVER_OLD: {
    meaning: "A NATS server runs a version with published vulnerabilities.",
    advice: "Upgrade it: see docs/install/upgrade.md, “nats-server”.",
  },
  SERVER_UNSYNCED: {
    meaning: "A NATS server acknowledges messages before they are on its disk.",
    advice: "Turn syncing on: see docs/repair/troubleshooting.md, “A NATS server does not sync”.",
  },
  SERVER_REFUSES: {
    meaning: "NATS rejects a member's connection or login.",
    advice:
      "Check that the member is not retired or blocked, and run `thsm doctor` on each NATS server.",
  },
  PERMISSION_MISSING: {
    meaning: "NATS does not allow a member to publish or subscribe to a subject that it needs.",
    advice: "Run `thsm doctor` on each NATS server.",
  },
  PERMISSION_LEFT: {
    meaning: "A temporary permission to change streams is still in `server.conf`.",
    advice:
      "Run `thsm agent set --lock` on that server. Without a roster, follow the printed command.",
  },
  JETSTREAM_OFF: {
    meaning: "NATS answers, but JetStream is disabled or has no leader.",
    advice: "Run `thsm doctor` on each NATS server.",
  },
  STREAM_MISSING: {
    meaning: "A stream was never created, or NATS runs on an empty or foreign store.",
    advice:
      "Mount or put back the store. If it is lost, see docs/repair/recovery.md. For a new cluster, run `thsm cluster provision`.",
  },
  STREAM_ALTERED: {
    meaning: "A stream's settings differ from those that `thsm cluster provision` gave it.",
    advice:
      "Give the provisioner a temporary permission: see docs/operate/storage.md, “Allow stream changes temporarily”. Then restore the settings with `nats stream edit`.",
  },
  CONSUMER_WRONG: {
    meaning: "A node's consumer is missing, paused or altered.",
    advice: "See docs/repair/troubleshooting.md, “Recreate a node's consumer”.",
  },
  STREAM_FILLS: {
    meaning:
      "A stream is at least 80 % full, or will be full within 14 days. A full stream can stop signing.",
    advice:
      "Raise the limit, or rotate a stream other than THSM_KEY: see docs/operate/storage.md, “Stream capacity”.",
  },
  NODE_AWAY: {
    meaning: "A node is not running, or sends no heartbeats.",
    advice: "See docs/repair/troubleshooting.md, “A node is down”.",
  },
  NODE_DATA: {
    meaning: "A node's data directory is empty, damaged or restored from a copy.",
    advice: "See docs/repair/troubleshooting.md, “A node has lost files”.",
  },
  KEY_SHARES: {
    meaning: "Nodes lack usable shares of a key, or all keys of a token are destroyed.",
    advice:
      "Run `thsm doctor` on those nodes. If a share is lost, replace it: see docs/keys/keys.md. If fewer than k shares remain, restore it: see docs/keys/backup.md.",
  },
  NODE_TWICE: {
    meaning:
      "Two processes run with the same node identity. They sign conflicting messages, which makes the node a culprit.",
    advice: "Stop the copy. Then follow docs/repair/incidents.md, “A compromised node”.",
  },
  NODE_REFUSES: {
    meaning:
      "A node refuses to sign because the streams have changed, or a client has reported the node as a culprit or suspect.",
    advice:
      "Follow docs/repair/incidents.md, “The audit log was altered” or docs/repair/incidents.md, “A misbehaving node”.",
  },
  SOCKET_WRONG: {
    meaning: "`pkcs11.conf` names a different socket than the one that the daemon listens on.",
    advice: "Correct `socket` in `pkcs11.conf`.",
  },
  SOCKET_CLOSED: {
    meaning: "An application's user may not connect to the daemon's socket.",
    advice:
      "Give the socket mode 660 in its configuration, add the user to its group, and restart the daemon and the application.",
  },
  TOKEN_WRONG: {
    meaning: "The application, `pkcs11.conf` and `cluster.toml` do not name the same token.",
    advice: "Correct the token's name.",
  },
  DAEMON: {
    meaning:
      "The daemon is not running or does not answer, or `thsm-pkcs11d --check` found another problem.",
    advice: "Correct the error that the finding shows, and restart the daemon.",
  },
  MODULE: {
    meaning: "Applications cannot load the PKCS#11 module, or p11-kit does not list it.",
    advice: "Reinstall the package `threshold-hsm-module`.",
  },
  PIN_WRONG: {
    meaning: "The PIN in the PIN file does not unlock the client's identity.",
    advice: "Write the current PIN to the file: see docs/operate/credentials.md.",
  },
  PIN_LOCKED: {
    meaning: "The PIN is locked after too many wrong attempts.",
    advice: "Run `thsm pin unlock`: see docs/operate/credentials.md.",
  },
  BACKUP_DAMAGED: {
    meaning: "A key backup in `backupDirectory` is missing, or cannot be read.",
    advice: "Put back a copy, or create a new backup: see docs/keys/backup.md.",
  },
  KNOT_ZONE: {
    meaning:
      "Knot is not running, has not loaded a signed zone, has stopped signing it, or needs a key that the token lacks.",
    advice: "Correct the other findings, and restart Knot.",
  },
  ZONE: {
    meaning:
      "A zone that the token signs does not validate, or its RRSIGs are not being renewed. For Knot's zones, the code is `KNOT_ZONE`.",
    advice: "Correct the other findings, and read the signer's log.",
  },
  KNOT_KEYS: {
    meaning:
      "Knot needs a new RSA key within 60 days, has none left, and its client may not deal one.",
    advice: "Deal more keys on the ceremony host: see docs/keys/rsa-in-advance.md.",
  },
  KNOT_NO_SKR: {
    meaning:
      "Knot has new ZSKs for a zone with an offline KSK, and cannot load it before its first SKR.",
    advice: "Finish the first ceremony: see docs/keys/ceremony.md.",
  },
  UNIT: {
    meaning:
      "A systemd unit has failed, is disabled or stopped, or its timer has not started it for three days.",
    advice: "Read its journal, correct the cause, and enable or restart it.",
  },
  SIGNING: {
    meaning: "The test signature for `--sign` failed.",
    advice: "Look up the error code in the finding, and run `thsm status`.",
  },
  STATUS: {
    meaning: "`thsm status` has a warning that no other code covers.",
    advice: "Follow the warning: see docs/operate/monitoring.md.",
  },
  UNCHECKED: {
    meaning: "A check could not run or finish, so its result is unknown.",
    advice:
      "Run `thsm doctor` as root, on the machine that has the files. If that machine is overloaded, try again later.",
  },
} as const;

export type DoctorCode = keyof typeof doctorCodes;
