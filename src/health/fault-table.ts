/**
 * @module Every fault that `thsm status` and `thsm doctor` know. `faults.ts` describes the columns, and the manual's tables
 * are generated from the rows. A row's name is its released code: a warning, a warning with a cause that changes some
 * columns, or a code of the doctor. Backticks mark commands and names. Among equally urgent warnings, the first line of status
 * names the earliest row, so a cause must precede its symptoms.
 */

export const faultTable = {
  "server-away": {
    meaning: "A NATS server is down or unreachable.",
    urgency: "servers",
    doctor: "SERVER_AWAY",
    remedy: "onServers",
    onHost: "other",
    isSilence: true,
  },
  "server-stopped": {
    meaning: "A NATS server runs, but stores nothing new.",
    urgency: "servers",
    doctor: "JETSTREAM_OFF",
    remedy: "repairServer",
    replaces: ["cannot-publish"],
  },
  "server-stopped account": { doctor: "JETSTREAM_OFF", remedy: "onAgents" },
  "server-behind": {
    meaning: "A NATS server has not replicated all messages.",
    remedy: "onServers",
  },
  "agent-down": {
    meaning: "The agent of a NATS server does not answer.",
    doctor: "AGENT",
    remedy: "onServers",
    isSilence: true,
  },
  "agent-behind": {
    meaning: "An agent has not applied the newest roster.",
    doctor: "AGENT",
    remedy: "onServers",
  },
  "agent-warning": {
    meaning: "An agent reports a fault of its server.",
    doctor: "AGENT",
    remedy: "onServers",
    onHost: "other",
  },
  "replica-damaged": {
    meaning: "A NATS server's copy of a stream is damaged.",
    urgency: "servers",
    doctor: "AGENT",
    remedy: "repairReplica",
  },
  "stream-missing": {
    meaning: "A stream does not exist.",
    urgency: "page",
    doctor: "STREAM_MISSING",
    remedy: "findStore",
    isOutage: true,
    replaces: ["cannot-publish"],
  },
  "stream-leaderless": {
    meaning: "A stream has no leader.",
    urgency: "page",
    isOutage: true,
    doctor: "JETSTREAM_OFF",
    remedy: "onServers",
  },
  "stream-full": {
    meaning: "A stream is full.",
    urgency: "page",
    doctor: "STREAM_FILLS",
    remedy: "growStream",
    command: "thsm agent set --storage SIZE",
    isOutage: true,
  },
  "stream-full keys": { command: "thsm agent set --key-storage SIZE" },
  "stream-full archived": { command: "thsm audit archive --now" },
  "stream-filling": {
    meaning: "A stream will soon be full.",
    doctor: "STREAM_FILLS",
    remedy: "growStream",
  },
  "stream-filling account": { doctor: "STREAM_FILLS", remedy: "growAccount" },
  "stream-misconfigured": {
    meaning: "A stream's settings were altered.",
    doctor: "STREAM_ALTERED",
    remedy: "editStream",
    explains: ["no-signing"],
  },
  "archiving-ended": { meaning: "The cluster no longer has an archiving auditor." },
  "consumer-missing": {
    meaning: "A node's consumer does not exist.",
    doctor: "CONSUMER_WRONG",
    remedy: "onAgents",
  },
  "permission-denied": {
    meaning: "NATS denies a member a subject that it needs.",
    doctor: "PERMISSION_MISSING",
    explains: ["no-signing"],
    remedy: "onServers",
  },
  "cannot-publish": { meaning: "A node cannot publish to a stream." },
  "node-away": {
    meaning: "A node is down or unreachable.",
    urgency: "nodes",
    doctor: "NODE_AWAY",
    remedy: "startNode",
    onHost: "other",
    isSilence: true,
  },
  "node-twice": {
    meaning: "Two processes run as the same node.",
    doctor: "NODE_TWICE",
    remedy: "stopCopy",
  },
  "node-halted": {
    meaning: "A node refuses to sign, because the streams have changed.",
    urgency: "nodes",
    doctor: "NODE_REFUSES",
    remedy: "audit",
  },
  "node-disk-full": {
    meaning: "A node cannot sign, because its disk is full.",
    urgency: "nodes",
    doctor: "DISK_FULL",
    remedy: "onItsHost",
  },
  "node-behind": { meaning: "A node must first read older requests.", urgency: "nodes" },
  "node-stalled": { meaning: "A node does not receive or process requests.", urgency: "nodes" },
  "node-stalled consumer": { doctor: "CONSUMER_WRONG", remedy: "recreateConsumer" },
  "node-files": { meaning: "A node has lost a file, or cannot write one." },
  "node-fault": { meaning: "A node's self-check has found another fault." },
  "node-blamed": {
    meaning: "A node is a culprit or a suspect.",
    urgency: "nodes",
    doctor: "NODE_REFUSES",
    remedy: "clearNode",
  },
  "clock-off": {
    meaning: "Two clocks differ.",
    urgency: "nodes",
    doctor: "CLOCK_OFF",
    remedy: "synchronise",
  },
  "request-lifetime": {
    meaning: "A node refuses requests with the client's timeout.",
    urgency: "nodes",
    doctor: "SETTING_WRONG",
    remedy: "editNode",
    replaces: ["key-without-quorum"],
  },
  "cluster-file-differs": {
    meaning: "Members have different versions of `cluster.toml`.",
    doctor: "SETTING_WRONG",
    remedy: "copyClusterFile",
  },
  "roster-differs": { meaning: "A node has another roster." },
  "client-without-token": {
    meaning: "A client may use no token.",
    urgency: "urgent",
    doctor: "TOKEN_WRONG",
    remedy: "addClient",
    explains: ["no-signing"],
  },
  "share-unusable": {
    meaning: "A node cannot use its share of a key.",
    urgency: "nodes",
    doctor: "KEY_SHARES",
    remedy: "onItsHost",
  },
  "share-unrecorded": {
    meaning: "A node has a share that `THSM_KEY` does not record.",
    doctor: "KEY_SHARES",
    remedy: "auditFirst",
    explains: ["no-signing"],
  },
  "older-shares": {
    meaning: "A node still has a share of an earlier epoch.",
    doctor: "KEY_SHARES",
    remedy: "showKey",
  },
  "key-needs-restore": {
    meaning: "Too few shares of a key remain.",
    urgency: "page",
    doctor: "KEY_SHARES",
    remedy: "restoreKey",
    isOutage: true,
    blocksRestart: true,
  },
  "key-at-risk": {
    meaning: "One more lost share would destroy a key.",
    doctor: "KEY_SHARES",
    remedy: "redealHelp",
  },
  "no-backup": { meaning: "An active key has no backup." },
  "key-without-quorum": {
    meaning: "Too few nodes can sign with a key.",
    urgency: "page",
    doctor: "KEY_SHARES",
    remedy: "onThoseNodes",
    isOutage: true,
    blocksRestart: true,
  },
  "key-without-client": {
    meaning: "No client may sign with a key.",
    urgency: "urgent",
    doctor: "TOKEN_WRONG",
    remedy: "allowClient",
    explains: ["no-signing"],
  },
  "no-signing": {
    meaning:
      "Keys cannot sign, or status cannot confirm that they can. No other page has the cause.",
    urgency: "page",
    remedy: "onServers",
    blocksRestart: true,
  },
  "key-not-moved": {
    meaning: "A retired node still has a share of a key.",
    doctor: "KEY_SHARES",
    remedy: "redealAll",
  },
  "redeal-unfinished": { meaning: "A redeal has not finished.", remedy: "reviewRedeal" },
  "refresh-unfinished": {
    meaning: "A refresh has not finished, or is overdue.",
    remedy: "refresh",
  },
  "restore-in-progress": { meaning: "A key is being restored." },
  "certificate-ends": {
    meaning: "A certificate expires, or its renewal is overdue.",
    doctor: "CERTIFICATE_ENDS",
    remedy: "renew",
    onHost: "other",
  },
  "certificate-ends ca": { doctor: "CERTIFICATE_ENDS", remedy: "replaceCa" },
  "daemon-away": {
    meaning: "A name server's daemon does not answer.",
    urgency: "page",
    onHost: "stops",
    isSilence: true,
  },
  "pin-wrong": {
    meaning: "An application has tried a wrong PIN.",
    urgency: "urgent",
    onHost: "may-stop",
  },
  "pin-locked": { meaning: "A name server's PIN is locked.", urgency: "page", onHost: "stops" },
  "login-impossible": {
    meaning: "The daemon cannot count PIN attempts, so nobody can log in.",
    urgency: "page",
    onHost: "stops",
  },
  "module-config": {
    meaning: "The PKCS#11 module or `pkcs11.conf` is unusable.",
    urgency: "urgent",
    onHost: "may-stop",
  },
  "socket-closed": {
    meaning: "An application cannot open the daemon's socket.",
    urgency: "urgent",
    onHost: "may-stop",
  },
  "knot-fault": {
    meaning:
      "The signer cannot log in, has not loaded or re-signed a zone, or needs a key that it cannot use.",
    urgency: "urgent",
    onHost: "may-stop",
  },
  "knot-fault zone-key": {
    doctor: "KNOT_ZONE",
    remedy: "keepZoneKey",
    replaces: ["key-destroyed"],
  },
  "knot-fault foreign-key": { doctor: "KNOT_ZONE", remedy: "listDestroyed" },
  "signer-down": {
    meaning:
      "One of two signers does not answer, and the other is active or is about to take over.",
    onHost: "other",
  },
  "signer-replaced": {
    meaning: "A standby has taken over by itself within the last day.",
    onHost: "other",
  },
  "takeover-refused": {
    meaning: "The active signer has failed, and the standby cannot take over by itself.",
    urgency: "page",
    command: "thsm knot status",
    onHost: "other",
  },
  "ds-awaited": {
    meaning: "A KSK rollover has waited a day or more for the parent's new DS record.",
    onHost: "other",
  },
  "ksk-finding": {
    meaning: "The accounting for KSKs has an open finding.",
    urgency: "page",
    command: "thsm audit ksk",
    onHost: "endangers",
  },
  "knot-setup": {
    meaning:
      "Knot's setup has a risk that does not stop signing, or a zone with an offline KSK has no SKR yet.",
    onHost: "endangers",
  },
  "key-destroyed": {
    meaning:
      "A token has no active key, or an application has deleted a key that a signer still uses.",
    urgency: "urgent",
    doctor: "KEY_SHARES",
    remedy: "keepKey",
    explains: ["no-signing"],
  },
  "key-unconfirmed": {
    meaning: "A node has not confirmed its share of a generated key.",
    doctor: "KEY_SHARES",
    remedy: "onThoseNodes",
  },
  "resharing-limit": {
    meaning: "A key is at or near its limit of resharings.",
    remedy: "redealByDealer",
  },
  "key-locked": { meaning: "A key signs nothing until it has a guard.", remedy: "guardHelp" },
  "guard-pending": { meaning: "A client has submitted a guard.", remedy: "approveGuard" },
  "guard-incomplete": {
    meaning: "A guard is not in force on every node.",
    remedy: "listStatements",
  },
  "veto-incomplete": { meaning: "A node has not stored a veto.", remedy: "listStatements" },
  "approvals-end": { meaning: "A zone needs its next SKR within 21 days.", remedy: "planCeremony" },
  "variable-time": { meaning: "A node of the previous release lacks constant-time arithmetic." },
  "report-missing": { meaning: "A machine has not reported for two minutes.", isSilence: true },
  "unit-fault": {
    meaning:
      "A systemd unit has failed, is disabled or cannot start, or a timer no longer runs its job.",
    onHost: "other",
  },
  "unit-fault SETTING_WRONG": { explains: ["node-away", "daemon-away", "agent-down"] },
  "machine-fault": { meaning: "The doctor has another finding.", onHost: "other" },
  "backup-missing": {
    meaning: "No machine has a key's current backup in its `backupDirectory`.",
    doctor: "BACKUP_DAMAGED",
    remedy: "verifyBackups",
  },
  "backup-not-copied": {
    meaning:
      "A key's current backup is on fewer than two running machines, only on nodes, or not on an auditor.",
    remedy: "copyBackups",
  },
  "key-lacks-tags": { meaning: "A key does not require round tags.", remedy: "requireTags" },
  "key-lacks-shares": {
    meaning: "A key was generated with fewer shares than usual.",
    doctor: "KEY_SHARES",
    remedy: "redealHelp",
  },
  "rollover-blocked": { meaning: "No key can be generated.", remedy: "onThoseNodes" },
  "keys-run-out": {
    meaning: "Knot needs a new RSA key within 60 days, and has none left.",
    onHost: "endangers",
  },
  "backup-for-other-custodians": {
    meaning: "A key's backup has other custodians than the cluster.",
    remedy: "redealHelp",
  },
  "rehearsal-due": { meaning: "The custodians have opened no backup for a year." },
  "custodians-unapproved": { meaning: "A node has missed a change of the custodians." },
  unchecked: {
    meaning: "A check could not run or finish.",
    doctor: "UNCHECKED",
    remedy: "status",
    onHost: "other",
  },
  "unchecked report-cut": { meaning: "A machine's report has no room for everything." },
  "unchecked report-invalid": { meaning: "A machine's report cannot be read." },
  "unchecked report-never": { meaning: "A machine has never reported." },
  "restart-needed": {
    meaning: "A process runs code that an update has replaced.",
    onHost: "other",
  },
  "restart-needed report-older": { meaning: "A machine has not been upgraded yet." },
  "cannot-unseal": {
    meaning: "A sealed node would not start again.",
    doctor: "NODE_DATA",
    remedy: "checkSeal",
    onHost: "other",
  },
  "sealing-mixed": { meaning: "Only some nodes are sealed." },
  "zone-failing": { meaning: "A zone does not validate.", urgency: "page" },
  "zone-expiring": { meaning: "A zone's RRSIGs or data are not being renewed.", urgency: "page" },
  "zone-expiring no-active": { remedy: "takeOver" },
  "zone-unchecked": { meaning: "A zone has no recent check.", urgency: "page", isSilence: true },
  "zone-check-fails": {
    meaning: "A name server could check no zone, or no agent passes its report on.",
    urgency: "page",
    remedy: "onServers",
    onHost: "may-stop",
  },
  "archive-overdue": {
    meaning: "An archiving auditor has no recent receipt.",
    urgency: "page",
    remedy: "enableArchiving",
    command: "thsm audit archive",
  },
  "archive-behind": {
    meaning: "Unarchived entries take half of a stream.",
    command: "thsm audit archive --now",
    urgency: "page",
    remedy: "growStream",
  },
  "entries-lost": {
    meaning: "A stream has evicted entries that no archive has.",
    command: "thsm audit archive --now",
    urgency: "page",
    remedy: "growStream",
  },
  "entries-lost no-auditor": { command: "thsm agent set --storage SIZE" },
  "ksk-unchecked": {
    meaning: "The accounting for KSKs has checked no request for five minutes.",
    urgency: "page",
    onHost: "endangers",
  },
  "zone-risk": {
    meaning: "A zone validates, but a takeover, a rollover or a further failure could break it.",
  },
  "zone-foreign": { meaning: "A zone validates, but its keys are not on the token." },
  "zone-impaired": { meaning: "A zone has a fault at its parent, or is not served yet." },
  "zone-removed": {
    meaning: "A removed zone still has keys.",
    command: "thsm key destroy --zone ZONE",
  },

  FILE_MISSING: {
    meaning: "A file that a configuration names does not exist.",
    advice:
      "Correct the path, or restore the file from a backup. If a node has lost its identity or login key, replace the node instead: see docs/operate/members.md, “Replace a node”.",
    blocksRestart: true,
    remote: "a file that {} needs does not exist",
  },
  FILE_OWNER: {
    meaning:
      "A secret or a directory does not belong to the user that runs the program, or several users can modify a configuration.",
    blocksRestart: true,
    remote: "a file of {} has the wrong owner",
  },
  FILE_MODE: {
    meaning:
      "A program's user lacks access to a file, or other users can read a secret or write a configuration file.",
    blocksRestart: true,
    remote: "a file of {} has the wrong mode",
  },
  PROGRAM_UNREADABLE: {
    meaning:
      "A service's user cannot read or execute its program, or a node lacks its native addon.",
    advice:
      "Give that user access to every directory in the program's path, or reinstall the program.",
    blocksRestart: true,
    remote: "the program of {} cannot run",
  },
  SETTING_WRONG: {
    meaning: "A program rejects its configuration file, or a setting keeps it from working.",
    blocksRestart: true,
    remote: "a setting of {} is wrong",
  },
  KEY_WRONG: {
    meaning:
      "A member's identity or login key is damaged, retired, or not the one in `cluster.toml`.",
    advice:
      "If the member is a node, replace it: see docs/operate/members.md, “Replace a node”. For any other member, restore the file from a backup, or replace the member.",
    blocksRestart: true,
    explains: ["node-away", "report-missing"],
    remote: "the identity or login key of {} is unusable",
  },
  RESTART_NEEDED: {
    meaning:
      "A service still uses a program, a library, files or groups that have changed since it started.",
    advice: "Restart or reload it. Restart nodes one at a time.",
    remote: "{} still uses files or groups that have changed",
  },
  DISK_FULL: {
    meaning:
      "A disk of a node, client, auditor or NATS server is full or nearly full. A full disk stops that member from signing or storing.",
    advice: "See docs/repair/troubleshooting.md, “A full disk”.",
    blocksRestart: true,
    explains: ["node-disk-full", "node-files", "server-stopped"],
    remote: "there is little or no disk space for {}",
  },
  DISK_READ_ONLY: {
    meaning: "A directory that a service must write is read-only.",
    blocksRestart: true,
    explains: ["node-away", "node-files", "node-stalled", "cannot-publish", "server-stopped"],
    remote: "the disk is read-only for {}",
  },
  DISK_SMALL: {
    meaning:
      "A disk will be full within a year, or a NATS server may store more than its disk can hold.",
    advice: "See docs/operate/storage.md, “Disks”.",
    isRisk: true,
    remote: "a disk of {} is too small",
  },
  LOCK_HELD: {
    meaning: "A foreign or frozen process holds the lock of a node's data or of the PIN attempts.",
    advice: "Stop or resume that process. Do not delete the lock file.",
    remote: "another process holds the lock of {}",
  },
  SWAP: {
    meaning: "Memory that holds secrets may be swapped to disk.",
    isRisk: true,
    remote: "secrets of {} may be swapped to disk",
  },
  CORE_DUMPS: {
    meaning: "A crash may write memory that holds secrets to disk.",
    isRisk: true,
    remote: "a crash of {} may write secrets to disk",
  },
  CLOCK_OFF: {
    meaning: "Two clocks differ by more than one second. By default, signing stops at 30 seconds.",
    advice: "Enable NTP: see docs/operate/monitoring.md, “Clocks”.",
  },
  CERTIFICATE_ENDS: {
    meaning:
      "A TLS certificate has expired, expires within 30 days, or is overdue for renewal. Connections to NATS fail once it has expired.",
    advice: "Run `thsm cluster renew`: see docs/operate/credentials.md.",
    warning: "certificate-ends",
    remote: "a TLS certificate of {} needs renewal",
  },
  CERTIFICATE_CA: {
    meaning: "A member's certificate was not issued by the CA that the member trusts.",
    advice: "Install the cluster's `ca.pem`.",
    blocksRestart: true,
    explains: ["server-away", "agent-down", "agent-warning", "report-missing"],
    remote: "a TLS certificate of {} does not match the trusted CA",
  },
  CERTIFICATE_WRONG: {
    meaning:
      "A certificate or its key is damaged, they do not belong together, or the host name differs.",
    advice: "Install the certificate again with `thsm join`.",
    blocksRestart: true,
    explains: ["server-away", "agent-down", "agent-warning", "report-missing"],
    remote: "a TLS certificate or key of {} is unusable",
  },
  SERVER_AWAY: {
    meaning: "A NATS server is down or unreachable, or the network to it is slow or loses packets.",
    advice: "See docs/repair/troubleshooting.md, “NATS is unreachable”.",
    replaces: ["server-away"],
  },
  AGENT: {
    meaning:
      "The agent of a NATS server is down, has not applied the newest roster, or has a warning.",
    advice: "See docs/repair/troubleshooting.md, “An agent is down or behind”.",
    isRisk: true,
    warning: "agent-warning",
    remote: "the agent of the NATS server does not work",
  },
  SERVER_OLD: {
    meaning: "A NATS server runs a version with published vulnerabilities.",
    advice: "Upgrade it: see docs/install/upgrade.md, “nats-server”.",
    isRisk: true,
  },
  SERVER_UNSYNCED: {
    meaning: "A NATS server acknowledges messages before they are on its disk.",
    advice: "Turn syncing on: see docs/repair/troubleshooting.md, “A NATS server does not sync”.",
    isRisk: true,
  },
  SERVER_REFUSES: {
    meaning: "NATS rejects a member's connection or login.",
    advice:
      "Check that the member is not retired or blocked, and run `thsm doctor` on each NATS server.",
  },
  PERMISSION_MISSING: {
    meaning: "NATS does not allow a member to publish or subscribe to a subject that it needs.",
  },
  PERMISSION_LEFT: {
    meaning: "A temporary permission to change streams is still in `server.conf`.",
    isRisk: true,
  },
  JETSTREAM_OFF: {
    meaning: "NATS answers, but JetStream is disabled or has no leader.",
  },
  STREAM_MISSING: {
    meaning: "A stream was never created, or NATS runs on an empty or foreign store.",
    advice:
      "Mount or put back the store. If it is lost, see docs/repair/recovery.md. For a new cluster, run `thsm join` on all NATS servers.",
  },
  STREAM_ALTERED: {
    meaning: "A stream's settings differ from those with which it was created.",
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
      "Raise the limit, or archive a stream other than THSM_KEY: see docs/operate/storage.md, “Stream capacity”.",
  },
  NODE_AWAY: {
    meaning: "A node is not running, or sends no heartbeats.",
    advice: "See docs/repair/troubleshooting.md, “A node is down”.",
    remote: "the node is not running",
  },
  NODE_DATA: {
    meaning: "A node's data directory is empty, damaged or restored from a copy.",
    advice: "See docs/repair/troubleshooting.md, “A node has lost files”.",
    blocksRestart: true,
    explains: ["node-away", "node-files", "share-unusable"],
    remote: "the node's data directory is empty, damaged or outdated",
  },
  KEY_SHARES: {
    meaning: "Nodes lack usable shares of a key, or all keys of a token are destroyed.",
    advice:
      "Run `thsm doctor` on those nodes. If a share is lost, replace it: see docs/keys/keys.md. If fewer than k shares remain, restore it: see docs/keys/backup.md.",
    blocksRestart: true,
    remote: "the node cannot use a key share",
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
  KSK_FINDING: {
    meaning: "The auditor cannot account for a use of a KSK, or its accounting has stopped.",
    warning: "ksk-finding",
    isRisk: true,
  },
  SOCKET_WRONG: {
    meaning: "`pkcs11.conf` names a different socket than the one that the daemon listens on.",
    blocksRestart: true,
  },
  SOCKET_CLOSED: {
    meaning: "An application's user may not connect to the daemon's socket.",
    blocksRestart: true,
    warning: "socket-closed",
  },
  TOKEN_WRONG: {
    meaning: "The application, `pkcs11.conf` and `cluster.toml` do not name the same token.",
    replaces: ["client-without-token"],
    blocksRestart: true,
  },
  DAEMON: {
    meaning:
      "The daemon is not running or does not answer, or `thsm-pkcs11d --check` found another problem.",
    blocksRestart: true,
    remote: "the daemon does not work",
  },
  MODULE: {
    meaning: "Applications cannot load the PKCS#11 module, or p11-kit does not list it.",
    blocksRestart: true,
    explains: ["restart-needed"],
    remote: "applications cannot load the PKCS#11 module",
  },
  PIN_WRONG: {
    meaning: "The PIN in the PIN file does not unlock the client's identity.",
    advice: "Write the current PIN to the file: see docs/operate/credentials.md.",
    blocksRestart: true,
  },
  PIN_LOCKED: {
    meaning: "The PIN is locked after too many wrong attempts.",
    blocksRestart: true,
  },
  BACKUP_DAMAGED: {
    meaning: "A key backup in `backupDirectory` is missing, or cannot be read.",
    advice: "Put back a copy, or create a new backup: see docs/keys/backup.md.",
  },
  KNOT_ZONE: {
    meaning:
      "Knot is not running, has not loaded a signed zone, has stopped signing it, or needs a key that the token lacks.",
  },
  ZONE: {
    meaning:
      "A zone that the token signs does not validate, or its RRSIGs are not being renewed. For Knot's zones, the code is `KNOT_ZONE`.",
  },
  KNOT_KEYS: {
    meaning:
      "Knot needs an RSA key within 60 days that its client may not deal, or signs within 21 days with a ZSK that its SKR lacks.",
    advice:
      "Deal more keys (docs/keys/rsa-in-advance.md), or import a new SKR (docs/keys/ceremony.md).",
  },
  KNOT_NO_SKR: {
    meaning:
      "Knot has new ZSKs for a zone with an offline KSK, and cannot load it before its first SKR.",
    advice: "Finish the first ceremony: see docs/keys/ceremony.md.",
  },
  UNIT: {
    meaning:
      "A systemd unit has failed, is disabled or stopped, or its timer has not started it for three days.",
    isRisk: true,
    warning: "unit-fault",
  },
  SIGNING: {
    meaning: "The test signature for `--sign` failed.",
  },
  STATUS: {
    meaning: "`thsm status` has a warning that no other code covers.",
  },
  UNCHECKED: {
    meaning: "A check could not run or finish, so its result is unknown.",
    advice:
      "Run `thsm doctor` as root, on the machine that has the files. If that machine is overloaded, try again later.",
    warning: "unchecked",
    remote: "a check of {} could not run or finish",
  },
} as const;

/**
 * What the doctor checks on a host. The effect of a missing file depends on who needs it, so a fault without a `warning`
 * of its own takes that of its part.
 */
export const partTable = {
  cluster: { name: "the cluster" },
  host: { name: "the host" },
  node: { name: "the node" },
  client: { name: "the client" },
  auditor: { name: "the auditor" },
  operator: { name: "the operator" },
  daemon: { name: "the daemon" },
  server: { name: "the NATS server" },
  backups: { name: "the backup of new keys (without which a rollover stops its zone)" },
  nodeProcess: { name: "the node", warning: "node-away" },
  daemonProcess: { name: "the daemon", warning: "daemon-away" },
  serverProcess: { name: "the NATS server", warning: "server-away" },
  connection: { name: "the connection to NATS", warning: "server-away" },
  pinCounter: { name: "the counter of PIN attempts", warning: "login-impossible" },
  module: { name: "the PKCS#11 module", warning: "module-config" },
  signer: { name: "the signer", warning: "knot-fault", risk: "knot-setup" },
} as const;
