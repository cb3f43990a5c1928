/** @module The suggested commands that the table of faults or several checks name. `host/fix-commands.ts` builds those that depend on a file. */
import { editor, shellQuote } from "./host/fix-commands.js";

const onServers = "thsm doctor    # on each NATS server";
const permitted = "after docs/operate/storage.md, “Allow stream changes temporarily”";
const change = "thsm cluster change --dir ./cluster";

/** An upper-case word in braces is a field. */
const remedies = {
  rejoin:
    "thsm join BUNDLE    # with a new bundle from thsm cluster bundle, on the admin workstation",
  synchronise: "timedatectl set-ntp true",
  status: "thsm status",
  onItsHost: "thsm doctor    # on the host of {HOST}",
  startHost:
    "thsm status    # start the host of {HOST} if it is down, or else run thsm doctor there",
  takeOver: "thsm knot takeover    # on the host of {HOST}",
  onThoseNodes: "thsm doctor    # on each of those nodes",
  onServers: "thsm doctor    # on each NATS server",
  repairReplica: "thsm agent set --repair    # on that server",
  repairServer:
    "thsm doctor; systemctl restart thsm-nats    # on that server; correct its findings before the restart",
  onAgents: `${onServers}, whose agent maintains its configuration`,
  renew:
    "thsm cluster renew --dir ./cluster    # on the admin workstation; a machine whose certificate has expired needs thsm join (docs/operate/credentials.md)",
  replaceCa: "less /usr/share/doc/threshold-hsm/docs/operate/credentials.md    # “Replace the CA”",
  addClient: `${change} --token {TOKEN}    # on the admin workstation`,
  allowClient: `${change} --token {TOKEN}    # on the admin workstation; if the key allows only retired clients, run thsm key redeal KEY --client NAME on a client of the token`,
  replaceNode: `${change} --replace {NODE} --lost PART    # on the admin workstation, and only if the original data is lost; then follow docs/operate/members.md, “Replace a node”`,
  findStore: `${onServers}, to find the store that must be mounted or put back`,
  recreateConsumer: `less /usr/share/doc/threshold-hsm/docs/repair/troubleshooting.md    # “Recreate a node's consumer”`,
  editStream: `nats stream edit {STREAM} --interactive    # as the provisioner, ${permitted}`,
  growKeys: "thsm agent set --key-storage SIZE    # on each NATS server",
  growStream:
    "thsm audit archive --now    # on each archiving auditor; or on each NATS server: thsm agent set --storage SIZE",
  growAccount: "thsm agent set --storage SIZE    # on each NATS server",
  enableArchiving: "systemctl enable --now thsm-archive.timer    # on that auditor's host",
  startNode:
    "thsm doctor    # on its host, for the cause; if it was only stopped: systemctl start thsm-node@node",
  checkSeal: "thsm node seal --check    # on {NODE}",
  stopCopy:
    "systemctl disable --now thsm-node@node    # on the copy's host; then replace the node before you restart the original, whose journal lacks the copy's messages (docs/operate/members.md, “Replace a node”)",
  audit: "thsm audit verify    # as the auditor; see docs/repair/incidents.md",
  auditFirst: "thsm audit verify    # erase nothing before you know the cause",
  clearNode:
    'thsm node clear {NODE} --reason "memory replaced"    # as the operator, after you have repaired or replaced the node (docs/repair/incidents.md, “A misbehaving node”)',
  editNode: `${editor} /etc/thsm/node.toml && systemctl restart thsm-node@node    # on {NODE}`,
  copyClusterFile:
    "thsm join --settings BUNDLE    # on the outdated host, with a new bundle from thsm cluster bundle",
  restoreKey:
    "thsm doctor    # on each of those nodes; only if their shares are gone, follow docs/keys/backup.md",
  showKey: "thsm key show {KEY}    # on a name server",
  keepKey: "thsm key keep {KEY}    # on a name server",
  keepZoneKey: "thsm key keep {KEY}    # on {HOST}; then restart the signer",
  listDestroyed: "thsm key list --destroyed    # on {HOST}",
  redealHelp: "thsm key redeal --help    # on a name server",
  redealAll: "thsm key redeal --all    # on a client of every token",
  redealByDealer: "thsm key redeal {KEY} --dealer    # on a name server",
  reviewRedeal:
    "thsm key show {KEY}    # if nobody ordered this redeal, veto it on a node with thsm node reject, and treat the client as compromised",
  refresh: "thsm key refresh {KEY}    # on a client of the key's token",
  requireTags: "thsm key refresh --require-tags    # on a client of the key's token",
  verifyBackups: "thsm backup verify /var/lib/thsm-pkcs11d/backup    # on that client",
  copyBackups: "thsm audit archive    # on the auditor's host, while the clients' daemons run",
  guardHelp: "thsm ceremony guard --help    # on the ceremony host",
  approveGuard: "thsm node approve    # on each node; get the id from an approver",
  listStatements: "thsm ceremony list    # on the ceremony host",
  planCeremony: "thsm ceremony plan --help    # on the ceremony host",
  reinstallModule: "apt-get install --reinstall threshold-hsm-module",
};

export type RemedyName = keyof typeof remedies;
export type Fields = Partial<
  Record<"HOST" | "KEY" | "NODE" | "STREAM" | "TOKEN", string | undefined>
>;

/** Fields may come from other machines, so they are quoted. One that is absent stays as a placeholder. */
export function remedy(name: RemedyName, fields: Fields = {}): string {
  const values = new Map(Object.entries(fields));
  return remedies[name].replaceAll(/(?<!\$)\{([A-Z]+)\}/g, (_, field: string) =>
    shellQuote(values.get(field) ?? field),
  );
}
