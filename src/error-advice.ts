/**
 * @module What each error code means, what usually causes it, and what to do. docs/reference/errors.md is generated from these
 * texts. Backticks mark commands and names.
 */
import type { HsmErrorCode } from "./errors.js";

interface ErrorAdvice {
  readonly meaning: string;
  readonly causes: string;
  readonly advice: string;
}

export const errorAdvice: Readonly<Record<HsmErrorCode, ErrorAdvice>> = {
  ERR_INVALID_ARGUMENT: {
    meaning: "An argument or input file is not valid for this call.",
    causes:
      "A mistyped flag, a label that matches several keys, a digest of the wrong length, or an unreadable input file.",
    advice:
      "Correct the value that the message names. `--help` describes each command's arguments.",
  },
  ERR_INVALID_CONFIG: {
    meaning: "A configuration file is missing, unreadable or invalid.",
    causes:
      "A wrong path or setting, an outdated `cluster.toml`, or an identity that does not match `cluster.toml`.",
    advice:
      "Correct the file and setting that the message names: see docs/reference/configuration.md. `thsm doctor` checks every configuration on the machine.",
  },
  ERR_UNTRUSTED_FILE: {
    meaning: "A file has an unsafe owner or mode, or a bookmark is not signed by this auditor.",
    causes:
      "Other users can read a secret or write a configuration file, the command runs as the wrong user, or root would write in a service's directory.",
    advice:
      "Run the command as root or as the file's owner, or run the `chmod` or `chown` command in the message. A service's files must stay with its user.",
  },
  ERR_INVALID_MESSAGE: {
    meaning: "A message from NATS or from the daemon's socket is malformed.",
    causes: "The sender runs an incompatible version or is faulty, or the data is damaged.",
    advice:
      "Compare the members' versions: see docs/install/upgrade.md, “Identify a build”. Run `thsm audit verify` to find malformed messages in the streams.",
  },
  ERR_INVALID_SIGNATURE: {
    meaning: "A message is not signed by the member that it claims to come from.",
    causes: "The message was forged, or altered in transit or in the NATS store.",
    advice:
      "Run `thsm audit verify`. If it reports findings, follow docs/repair/incidents.md, “The audit log was altered”.",
  },
  ERR_UNKNOWN_SENDER: {
    meaning:
      "The sender is not a member of the cluster, or is not authorised to send this message.",
    causes:
      "Members have different versions of `cluster.toml`, or a client is not listed for the token.",
    advice:
      "Install the current `cluster.toml` on every member and restart it. If the sender is still unknown, review who can log in to NATS.",
  },
  ERR_INVALID_KEY_SHARE: {
    meaning: "A key share does not match the key's public record, or cannot be decrypted.",
    causes: "A share file or backup is damaged, or a dealer sent an invalid share.",
    advice:
      "For a new key, generate it again. For a backup, use another copy. If a node's stored share is damaged, redeal the key: see docs/keys/keys.md.",
  },
  ERR_INVALID_SIGNATURE_SHARE: {
    meaning: "A node sent a signature share that is out of range or proven invalid.",
    causes: "The node has faulty hardware or a damaged key share, or it is compromised.",
    advice:
      "The client asks other nodes automatically. Follow docs/repair/incidents.md, “A misbehaving node”.",
  },
  ERR_COMBINE_FAILED: {
    meaning: "Enough shares arrived, but no k of them combine to a valid signature.",
    causes: "Too many nodes sent invalid shares.",
    advice:
      "Run `thsm status` and `thsm audit verify` to identify the nodes. Follow docs/repair/incidents.md, “A misbehaving node”.",
  },
  ERR_QUORUM_NOT_REACHED: {
    meaning:
      "Fewer than k nodes sent a valid share before the timeout. From `thsm audit checkpoint`: too few nodes have signed a checkpoint.",
    causes: "Nodes are down, unreachable, overloaded or refusing, or `THSM_SHARE` is full.",
    advice:
      "The message names the failing nodes. Run `thsm status`, and see docs/repair/troubleshooting.md, “A node is down”.",
  },
  ERR_ROUND_FAILED: {
    meaning:
      "The nodes in one attempt could not complete their exchange of round messages or sub-shares.",
    causes: "A node failed or restarted during the attempt, or a node's link to NATS is slow.",
    advice:
      "Another attempt may succeed, and a signing client makes one automatically. If the error persists, check the nodes that the message names and their links.",
  },
  ERR_DEADLINE: {
    meaning: "An operation timed out for a reason other than missing shares.",
    causes: "The cluster is overloaded, NATS is slow, or a node did not confirm a change to a key.",
    advice:
      "Run `thsm status`, then repeat the operation. If the cluster is overloaded, raise `timeoutMs` in `client.toml` or add capacity: see docs/reference/performance.md.",
  },
  ERR_ABORTED: {
    meaning: "The caller cancelled the operation.",
    causes:
      "Ctrl-C, an `AbortSignal`, a closed session or client, or an application that disconnected.",
    advice:
      "No action is needed if the cancellation was intended. Otherwise check the application's own timeout.",
  },
  ERR_UNKNOWN_KEY: {
    meaning: "The key or object does not exist, or this client cannot see it.",
    causes: "A wrong label or id, or a key of a token that the client does not belong to.",
    advice:
      "Run `thsm key list`. If keys disappeared after the loss of the NATS store, see docs/repair/recovery.md.",
  },
  ERR_KEY_NOT_ACTIVE: {
    meaning: "The key exists but cannot sign.",
    causes:
      "The key is still being generated, was abandoned or was destroyed, or the node has no share of it.",
    advice:
      "Run `thsm key list --destroyed`. During the deletion delay, `thsm key keep` revives a destroyed key: see docs/keys/keys.md.",
  },
  ERR_KEY_ABANDONED: {
    meaning:
      "Generating, importing or redealing a key ended without activating the new shares. They are discarded.",
    causes: "A node was down, did not answer in time, or rejected its share.",
    advice: "Fix the nodes that the message names, then repeat the command.",
  },
  ERR_REFUSED_BY_POLICY: {
    meaning: "The key's policy, a node's limits or the list of dealers do not allow the operation.",
    causes:
      "The key does not allow this hash, encoding, client, zone, record type or validity, or a node holds too many keys of the token. A client that is not listed as a dealer cannot generate RSA keys, import or restore.",
    advice:
      "Compare the request with `thsm key show`. If the key's hashes, encodings or limits are too narrow, generate another key: see docs/keys/keys.md. For dealers, see docs/operate/members.md.",
  },
  ERR_RATE_LIMITED: {
    meaning: "The key has reached its rate limit.",
    causes: "More signatures were requested than the key's `--rate` allows.",
    advice:
      "Repeat the call after the time in the message. If the load is unexpected, review it with `thsm audit list`.",
  },
  ERR_UNSUPPORTED_MECHANISM: {
    meaning: "The algorithm, encoding, hash or key size is not supported.",
    causes:
      "The mechanism does not fit the key's algorithm, or a member runs a version that lacks the algorithm.",
    advice:
      "Choose a supported mechanism (see docs/reference/pkcs11.md), or upgrade the member (see docs/install/upgrade.md).",
  },
  ERR_DECRYPT_FAILED: {
    meaning:
      "The input is not a valid ciphertext for this key. The error deliberately gives no details.",
    causes: "The wrong key, padding, hash or OAEP label, or a damaged ciphertext.",
    advice: "Use the key and the parameters with which the data was encrypted.",
  },
  ERR_EXPIRED: {
    meaning: "A request arrived after it had expired, or its expiry is too far in the future.",
    causes:
      "The clocks of two machines differ by more than `clockToleranceMs`, or the request was delayed by an outage.",
    advice:
      "The message indicates which clock is wrong. Run NTP on every machine: see docs/operate/monitoring.md, “Clocks”.",
  },
  ERR_CONFLICT: {
    meaning: "The operation conflicts with existing state, or with another operation in progress.",
    causes:
      "An id or file already exists, another process uses the data directory, or another client is changing the key.",
    advice:
      "Resolve the conflict that the message names, then repeat the command. Never run two processes as the same node.",
  },
  ERR_NOT_LOGGED_IN: {
    meaning: "The client's identity key is locked, and a PIN is needed.",
    causes:
      "The application has not logged in. A login also ends when the daemon restarts after a PIN change.",
    advice:
      "Log in. For `thsm` without a terminal, set `pinSource` in `client.toml`, or `THSM_PIN`.",
  },
  ERR_WRONG_PIN: {
    meaning:
      "A PIN or passphrase is wrong, or the PIN has changed since the application logged in.",
    causes: "The PIN was changed, and an application still has the old one.",
    advice:
      "Update the PIN in the application before repeated failures lock it. `thsm pin status` shows the count: see docs/operate/credentials.md.",
  },
  ERR_PIN_LOCKED: {
    meaning: "The PIN is locked. Even the correct PIN is rejected.",
    causes: "There were `pinAttemptsMax` different wrong PINs in a row.",
    advice:
      "Find the application that tried them in the daemon's log, then run `thsm pin unlock`: see docs/operate/credentials.md.",
  },
  ERR_BROKER_UNREACHABLE: {
    meaning: "NATS is unreachable or does not answer in time. The same call may succeed later.",
    causes:
      "nats-server is down, a firewall blocks its port, TLS or the login fails, or JetStream has no quorum or no disk space.",
    advice: "Run `thsm doctor`, and see docs/repair/troubleshooting.md, “NATS is unreachable”.",
  },
  ERR_BROKER: {
    meaning: "NATS refused the operation, or gave an unexpected answer.",
    causes: "`server.conf` lacks a permission, or a stream or consumer has the wrong settings.",
    advice:
      "Run `thsm doctor`, which checks permissions and streams. Then run it on each NATS server.",
  },
  ERR_STREAM_FULL: {
    meaning: "A stream has reached its size limit, or a token its maximum number of objects.",
    causes:
      "The audit log has not been trimmed, for example because an archiving auditor is away. Key generation, import and refresh also leave a tenth of `THSM_KEY` free.",
    advice:
      "Repair that auditor, or raise the limit: see docs/repair/troubleshooting.md, “A full stream”. On a full token, delete unused certificates and data objects.",
  },
  ERR_JOURNAL: {
    meaning:
      "A node's journal or other local state is damaged, cannot be written, or does not match the streams.",
    causes:
      "The data directory is empty, copied or restored from a backup, the disk is failing, or the streams lost the node's messages.",
    advice:
      "Put the current data back if it exists. Otherwise run `thsm node confirm` on the node. See docs/repair/troubleshooting.md, “A node has lost files”.",
  },
  ERR_AUDIT_MISMATCH: {
    meaning: "The audit log does not match what was read, exported or signed earlier.",
    causes: "A stream was deleted, truncated or restored from a backup, or an export is damaged.",
    advice:
      "For an export, use another copy. Otherwise follow docs/repair/incidents.md, “The audit log was altered”.",
  },
  ERR_NAME_SERVER: {
    meaning: "`thsm knot` could not read or change the state of Knot.",
    causes:
      "Knot or `thsm-knot-watch.service` is not running, a transaction of `knotc` is open, or Knot cannot use the token.",
    advice: "Run the command as root. Read Knot's log, and run `thsm doctor`.",
  },
  ERR_INTERNAL: {
    meaning: "An unexpected failure occurred inside Threshold HSM.",
    causes: "A bug, a crashed worker thread, or a key share that a node cannot read.",
    advice:
      "Read the log of the process that failed. Report a bug with that log, or with the output of `thsm --debug`.",
  },
};

/** The advice, without backticks, for the first error code that a message has in parentheses. */
export function adviceFor(message: string): string | undefined {
  const found = Object.entries(errorAdvice).find(([code]) => message.includes(`(${code})`));
  return found?.[1].advice.replaceAll("`", "");
}
