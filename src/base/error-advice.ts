/**
 * @module What each error code means, and what to do. docs/reference/errors.md is generated from these texts. Backticks mark
 * commands and names.
 */
import type { HsmErrorCode } from "./errors.js";

interface ErrorAdvice {
  readonly meaning: string;
  readonly advice: string;
}

export const errorAdvice: Readonly<Record<HsmErrorCode, ErrorAdvice>> = {
  ERR_INVALID_ARGUMENT: {
    meaning: "An argument or input file is not valid for this call.",
    advice:
      "Correct the value that the message names. `--help` describes each command's arguments.",
  },
  ERR_INVALID_CONFIG: {
    meaning: "A configuration file is missing, unreadable or invalid.",
    advice:
      "Correct the file and setting that the message names: see docs/reference/configuration.md. `thsm doctor` checks every configuration on the machine.",
  },
  ERR_UNTRUSTED_FILE: {
    meaning: "A file has an unsafe owner or mode, or a bookmark is not signed by this auditor.",
    advice:
      "Run the command as root or as the file's owner, or run the `chmod` or `chown` command in the message. A service's files must stay with its user.",
  },
  ERR_INVALID_MESSAGE: {
    meaning: "A message from NATS or from the daemon's socket is malformed.",
    advice:
      "Compare the members' versions: see docs/install/upgrade.md, “Identify a build”. Run `thsm audit verify` to find malformed messages in the streams.",
  },
  ERR_INVALID_SIGNATURE: {
    meaning: "A message is not signed by the member that it claims to come from.",
    advice:
      "Run `thsm audit verify`. If it reports findings, follow docs/repair/incidents.md, “The audit log was altered”.",
  },
  ERR_UNKNOWN_SENDER: {
    meaning:
      "The sender is not a member of the cluster, or is not authorised to send this message.",
    advice:
      "Install the current `cluster.toml` on every member and restart it. If the sender is still unknown, review who can log in to NATS.",
  },
  ERR_INVALID_KEY_SHARE: {
    meaning: "A key share does not match the key's public record, or cannot be decrypted.",
    advice:
      "For a new key, generate it again. For a backup, use another copy. If a node's stored share is damaged, redeal the key: see docs/keys/keys.md.",
  },
  ERR_INVALID_SIGNATURE_SHARE: {
    meaning: "A node sent a signature share that is out of range or proven invalid.",
    advice:
      "The client asks other nodes automatically. Follow docs/repair/incidents.md, “A misbehaving node”.",
  },
  ERR_COMBINE_FAILED: {
    meaning: "Enough shares arrived, but no k of them combine to a valid signature.",
    advice:
      "Run `thsm status` and `thsm audit verify` to identify the nodes. Follow docs/repair/incidents.md, “A misbehaving node”.",
  },
  ERR_QUORUM_NOT_REACHED: {
    meaning:
      "Fewer than k nodes sent a valid share before the timeout. From `thsm audit checkpoint`: too few nodes have signed a checkpoint.",
    advice:
      "The message names the failing nodes. Run `thsm status`, and see docs/repair/troubleshooting.md, “A node is down”.",
  },
  ERR_ROUND_FAILED: {
    meaning:
      "The nodes in one attempt could not complete their exchange of round messages or sub-shares.",
    advice:
      "Another attempt may succeed, and a signing client makes one automatically. If the error persists, check the nodes that the message names and their links.",
  },
  ERR_DEADLINE: {
    meaning: "An operation timed out for a reason other than missing shares.",
    advice:
      "Run `thsm status`, then repeat the operation. If the cluster is overloaded, raise `timeoutMs` in `client.toml` or add capacity: see docs/reference/performance.md.",
  },
  ERR_ABORTED: {
    meaning: "The caller cancelled the operation.",
    advice:
      "No action is needed if the cancellation was intended. Otherwise check the application's own timeout.",
  },
  ERR_UNKNOWN_KEY: {
    meaning: "The key or object does not exist, or this client cannot see it.",
    advice:
      "Run `thsm key list`. If keys disappeared after the loss of the NATS store, see docs/repair/recovery.md.",
  },
  ERR_KEY_NOT_ACTIVE: {
    meaning: "The key exists but cannot sign.",
    advice:
      "Run `thsm key list --destroyed`. During the deletion delay, `thsm key keep` revives a destroyed key: see docs/keys/keys.md.",
  },
  ERR_KEY_ABANDONED: {
    meaning:
      "Generating, importing or redealing a key ended without activating the new shares. They are discarded.",
    advice: "Fix the nodes that the message names, then repeat the command.",
  },
  ERR_REFUSED_BY_POLICY: {
    meaning: "The key's policy, a node's limits or the list of dealers do not allow the operation.",
    advice:
      "Compare the request with `thsm key show`. If the key's hashes, encodings or limits are too narrow, generate another key: see docs/keys/keys.md. For dealers, see docs/operate/members.md.",
  },
  ERR_RATE_LIMITED: {
    meaning: "The key has reached its rate limit.",
    advice:
      "Repeat the call after the time in the message. If the load is unexpected, review it with `thsm audit list`.",
  },
  ERR_UNSUPPORTED_MECHANISM: {
    meaning: "The algorithm, encoding, hash or key size is not supported.",
    advice:
      "Choose a supported mechanism (see docs/reference/pkcs11.md), or upgrade the member (see docs/install/upgrade.md).",
  },
  ERR_DECRYPT_FAILED: {
    meaning:
      "The input is not a valid ciphertext for this key. The error deliberately gives no details.",
    advice: "Use the key and the parameters with which the data was encrypted.",
  },
  ERR_EXPIRED: {
    meaning: "A request arrived after it had expired, or its expiry is too far in the future.",
    advice:
      "The message indicates which clock is wrong. Run NTP on every machine: see docs/operate/monitoring.md, “Clocks”.",
  },
  ERR_CONFLICT: {
    meaning: "The operation conflicts with existing state, or with another operation in progress.",
    advice:
      "Resolve the conflict that the message names, then repeat the command. Never run two processes as the same node.",
  },
  ERR_NOT_LOGGED_IN: {
    meaning: "The client's identity key is locked, and a PIN is needed.",
    advice:
      "Log in. For `thsm` without a terminal, set `pinSource` in `client.toml`, or `THSM_PIN`.",
  },
  ERR_WRONG_PIN: {
    meaning:
      "A PIN or passphrase is wrong, or the PIN has changed since the application logged in.",
    advice:
      "Update the PIN in the application before repeated failures lock it. `thsm pin status` shows the count: see docs/operate/credentials.md.",
  },
  ERR_PIN_LOCKED: {
    meaning: "The PIN is locked. Even the correct PIN is rejected.",
    advice:
      "Find the application that tried them in the daemon's log, then run `thsm pin unlock`: see docs/operate/credentials.md.",
  },
  ERR_BROKER_UNREACHABLE: {
    meaning: "NATS is unreachable or does not answer in time. The same call may succeed later.",
    advice: "Run `thsm doctor`, and see docs/repair/troubleshooting.md, “NATS is unreachable”.",
  },
  ERR_BROKER: {
    meaning: "NATS refused the operation, or gave an unexpected answer.",
    advice:
      "Run `thsm doctor`, which checks permissions and streams. Then run it on each NATS server.",
  },
  ERR_STREAM_FULL: {
    meaning: "A stream has reached its size limit, or a token its maximum number of objects.",
    advice:
      "Repair that auditor, or raise the limit: see docs/repair/troubleshooting.md, “A full stream”. On a full token, delete unused certificates and data objects.",
  },
  ERR_JOURNAL: {
    meaning:
      "A node's journal or other local state is damaged, cannot be written, or does not match the streams.",
    advice:
      "Put the current data back if it exists. Otherwise run `thsm node confirm` on the node. See docs/repair/troubleshooting.md, “A node has lost files”.",
  },
  ERR_AUDIT_MISMATCH: {
    meaning: "The audit log does not match what was read, exported or signed earlier.",
    advice:
      "For an export, use another copy. Otherwise follow docs/repair/incidents.md, “The audit log was altered”.",
  },
  ERR_NAME_SERVER: {
    meaning: "`thsm knot` could not read or change the state of Knot.",
    advice: "Run the command as root. Read Knot's log, and run `thsm doctor`.",
  },
  ERR_INTERNAL: {
    meaning: "An unexpected failure occurred inside Threshold HSM.",
    advice:
      "Read the log of the process that failed. Report a bug with that log, or with the output of `thsm --debug`.",
  },
};

/** The advice, without backticks, for the first error code that a message has in parentheses. */
export function adviceFor(message: string): string | undefined {
  const found = Object.entries(errorAdvice).find(([code]) => message.includes(`(${code})`));
  return found?.[1].advice.replaceAll("`", "");
}
