/**
 * @module The stable codes of `thsm doctor`, with what each means and what to do. docs/errors.md is generated from
 * these texts. Backticks mark commands and names.
 */

export const doctorCodes = {
  FILE_MISSING: {
    meaning: "A file that a configuration names does not exist.",
    advice: "Restore the file from a backup, or correct the path.",
  },
  FILE_OWNER: {
    meaning: "A secret or a directory does not belong to the user that runs the program.",
    advice: "Change its owner with `chown`.",
  },
  FILE_MODE: {
    meaning: "Other users can read a secret or write a configuration file.",
    advice: "Restrict its mode with `chmod`.",
  },
  PROGRAM_UNREADABLE: {
    meaning: "A service's user cannot read the program that it must run.",
    advice: "Give that user access to every directory in the program's path.",
  },
  SETTING_WRONG: {
    meaning: "A program rejects its configuration file.",
    advice: "Correct the setting: see docs/configuration.md.",
  },
  DISK_FULL: {
    meaning:
      "A disk of a node, client or NATS server is full or nearly full. A full disk stops that member from signing or storing.",
    advice: "See docs/troubleshooting.md, “A full disk”.",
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
    advice: "Enable NTP: see docs/monitoring.md, “Clocks”.",
  },
  CERTIFICATE_ENDS: {
    meaning:
      "A TLS certificate has expired, or expires within 30 days. Connections to NATS fail once it has expired.",
    advice: "Run `thsm cluster renew`: see docs/members.md, “Certificates”.",
  },
  CERTIFICATE_CA: {
    meaning: "A member's certificate was not issued by the CA that the member trusts.",
    advice: "Install the cluster's `ca.pem`.",
  },
  SERVER_AWAY: {
    meaning: "A NATS server is down or unreachable.",
    advice: "See docs/troubleshooting.md, “NATS is unreachable”.",
  },
  SERVER_OLD: {
    meaning: "A NATS server runs a version with published vulnerabilities.",
    advice: "Upgrade it: see docs/upgrade.md, “nats-server”.",
  },
  SERVER_REFUSES: {
    meaning: "NATS rejects a member's connection or login.",
    advice:
      "Install the `server.conf` from the latest `thsm cluster change`, and reload the servers.",
  },
  PERMISSION_MISSING: {
    meaning: "NATS does not allow a member to publish or subscribe to a subject that it needs.",
    advice: "Regenerate `server.conf` with `thsm cluster change`, and reload the servers.",
  },
  STREAM_MISSING: {
    meaning: "A stream was never created, was lost, or does not answer.",
    advice: "Run `thsm provision`. If the stream existed before, see docs/recovery.md.",
  },
  STREAM_FILLS: {
    meaning:
      "A stream is at least 80 % full, or will be full within 14 days. A full stream stops signing.",
    advice: "Rotate the audit log or raise the limit: see docs/storage.md, “Stream capacity”.",
  },
  NODE_AWAY: {
    meaning: "A node sends no heartbeats.",
    advice: "See docs/troubleshooting.md, “A node is down”.",
  },
  NODE_TWICE: {
    meaning:
      "Two processes run with the same node identity. They sign conflicting messages, which makes the node a culprit.",
    advice: "Stop the copy. Then follow docs/incidents.md, “A misbehaving node”.",
  },
  NODE_REFUSES: {
    meaning:
      "A node refuses to sign because the streams have changed, or a client has reported the node as a culprit or suspect.",
    advice:
      "Follow docs/incidents.md, “The audit log was altered” or docs/incidents.md, “A misbehaving node”.",
  },
  SOCKET_WRONG: {
    meaning: "`pkcs11.conf` names a different socket than the one that the daemon listens on.",
    advice: "Correct `socket` in `pkcs11.conf`.",
  },
  DAEMON: {
    meaning:
      "`thsm-pkcs11d --check` found another problem, such as a missing socket or an unreachable cluster.",
    advice: "Run `thsm-pkcs11d --check` for details.",
  },
  MODULE: {
    meaning: "Applications cannot load the PKCS#11 module, or p11-kit does not list it.",
    advice: "Reinstall the package `threshold-hsm-module`.",
  },
  PIN_WRONG: {
    meaning: "The PIN in the PIN file does not unlock the client's identity.",
    advice: "Write the current PIN to the file: see docs/pins.md.",
  },
  SIGNING: {
    meaning: "The test signature for `--sign` failed.",
    advice: "Look up the error code in the finding, and run `thsm status`.",
  },
} as const;

export type DoctorCode = keyof typeof doctorCodes;
