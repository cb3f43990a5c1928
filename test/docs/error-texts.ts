/** @module The texts of docs/reference/errors.md that no program prints. */
import type { Advice } from "../../src/audit/checks/advice.js";
import type { ZoneFinding } from "../../src/audit/questions/zone.js";
import type { HsmErrorCode } from "../../src/base/errors.js";

/** A code whose meaning states its cause has no entry. */
export const usualCauses: Readonly<Partial<Record<HsmErrorCode, string>>> = {
  ERR_INVALID_CONFIG:
    "A wrong path or setting, an outdated `cluster.toml`, or an identity that does not match `cluster.toml`.",
  ERR_UNTRUSTED_FILE:
    "Other users can read a secret or write a configuration file, the command runs as the wrong user, or root would write in a service's directory.",
  ERR_INVALID_MESSAGE:
    "The sender runs an incompatible version or is faulty, or the data is damaged.",
  ERR_INVALID_SIGNATURE: "The message was forged, or altered in transit or in the NATS store.",
  ERR_UNKNOWN_SENDER:
    "Members have different versions of `cluster.toml`, or a client is not listed for the token.",
  ERR_INVALID_KEY_SHARE: "A share file or backup is damaged, or a dealer sent an invalid share.",
  ERR_INVALID_SIGNATURE_SHARE:
    "The node has faulty hardware or a damaged key share, or it is compromised.",
  ERR_QUORUM_NOT_REACHED:
    "Nodes are down, unreachable, overloaded or refusing, or `THSM_SHARE` is full.",
  ERR_ROUND_FAILED:
    "A node failed or restarted during the attempt, or a node's link to NATS is slow.",
  ERR_DEADLINE:
    "The cluster is overloaded, NATS is slow, or a node did not confirm a change to a key.",
  ERR_ABORTED:
    "Ctrl-C, an `AbortSignal`, a closed session or client, or an application that disconnected.",
  ERR_UNKNOWN_KEY: "A wrong label or id, or a key of a token that the client does not belong to.",
  ERR_KEY_NOT_ACTIVE:
    "The key is still being generated, was abandoned or was destroyed, or the node has no share of it.",
  ERR_KEY_ABANDONED: "A node was down, did not answer in time, or rejected its share.",
  ERR_REFUSED_BY_POLICY:
    "The key does not allow this hash, encoding, client, zone, record type or validity, or a node holds too many keys of the token. A client that is not listed as a dealer cannot generate RSA keys, import or restore.",
  ERR_UNSUPPORTED_MECHANISM:
    "The mechanism does not fit the key's algorithm, or a member runs a version that lacks the algorithm.",
  ERR_DECRYPT_FAILED: "The wrong key, padding, hash or OAEP label, or a damaged ciphertext.",
  ERR_EXPIRED:
    "The clocks of two machines differ by more than `clockToleranceMs`, or the request was delayed by an outage.",
  ERR_CONFLICT:
    "An id or file already exists, another process uses the data directory, or another client is changing the key.",
  ERR_NOT_LOGGED_IN: "A login ends when the daemon restarts after a PIN change.",
  ERR_PIN_LOCKED: "There were `pinAttemptsMax` different wrong PINs in a row.",
  ERR_BROKER_UNREACHABLE:
    "nats-server is down, a firewall blocks its port, TLS or the login fails, or JetStream has no quorum or no disk space.",
  ERR_BROKER: "`server.conf` lacks a permission, or a stream or consumer has the wrong settings.",
  ERR_STREAM_FULL:
    "The audit log has not been trimmed, for example because an archiving auditor is away. Key generation, import and refresh also leave a tenth of `THSM_KEY` free.",
  ERR_JOURNAL:
    "The data directory is empty, copied or restored from a backup, the disk is failing, or the streams lost the node's messages.",
  ERR_AUDIT_MISMATCH:
    "A stream was deleted, truncated or restored from a backup, or an export is damaged.",
  ERR_NAME_SERVER:
    "Knot or `thsm-knot-watch.service` is not running, a transaction of `knotc` is open, or Knot cannot use the token.",
  ERR_INTERNAL: "A bug, a crashed worker thread, or a key share that a node cannot read.",
};

/** What each finding of `thsm audit zone` means, and what to do about it. */
export const zoneAdvice: Readonly<Record<ZoneFinding["code"], Advice>> = {
  ZONE_SIGNATURE_NOT_RECORDED: {
    meaning: "The zone has an RRSIG whose signature is not in the audit log.",
    advice:
      "Add the archive with `--archive`, or the exports of earlier rotations with `--with`. If it may date from a gap (`AUDIT_EVICTED`), sign the zone again and repeat the check. Check whether another signer made the signature, for example a former one that still uses an imported key's file. Name an offline KSK or another provider's key with `--foreign-keys`. If a valid signature by one of the cluster's keys remains unexplained, treat the key as compromised.",
  },
  ZONE_SIGNATURE_WRONG: {
    meaning:
      "The zone has an RRSIG whose signature is recorded, but does not verify under the public key.",
    advice:
      "Sign the RRset again, because validators reject this signature. Run `thsm audit verify` to identify the client that recorded it.",
  },
};
