/**
 * @module What each finding means, and what to do about it. The HTML report shows these texts, and docs/reference/errors.md is
 * generated from them. Backticks mark commands and names.
 */
import type { FindingCode } from "./findings.js";

export interface Advice {
  readonly meaning: string;
  readonly advice: string;
}

const altered = "Follow docs/repair/incidents.md, “The audit log was altered”.";
const client =
  "Ask the client's administrator. If there is no explanation, replace the client's identity and review what it signed.";
const node =
  "Follow docs/repair/incidents.md, “A misbehaving node”. If there is no explanation, replace the node.";
const fullStream =
  "If a stream was full at that time, the cause may be harmless: see docs/repair/troubleshooting.md, “A full stream”.";
const strayKsk = "Follow docs/repair/incidents.md, “A KSK has signed something unknown”.";
const late =
  "If a node or client has crashed, start it: it publishes the missing messages, and the finding clears.";
const unlessLate = `${late} If the finding remains, follow docs/repair/incidents.md, “The audit log was altered”.`;
const nothing = "No action is needed.";

function of(meaning: string, advice: string): Advice {
  return { meaning, advice };
}

export const adviceFor: Readonly<Record<FindingCode, Advice>> = {
  AUDIT_BAD_SIGNATURE: of(
    "A message's signature does not verify under the identity key that it names. The message was forged, or altered in the NATS store.",
    altered,
  ),
  AUDIT_UNKNOWN_SENDER: of(
    "A message is signed by a key that is not in `cluster.toml`, or by a different member than the message names.",
    "Check that you audit with the current `cluster.toml`. If you do, an unauthorised sender is publishing: review who can log in to NATS.",
  ),
  AUDIT_BAD_MESSAGE: of(
    "A message is malformed for its stream, or its payload does not match its subject.",
    "Investigate the sender. It runs different software, or it is compromised.",
  ),
  AUDIT_UNKNOWN_EVENT: of(
    "An event comes from a newer version. The audit checked its signature and hash chain, but not its content.",
    "Repeat the audit with the newest version that runs in the cluster.",
  ),
  AUDIT_SEQUENCE_GAP: of(
    "Entries of a stream are missing or out of order. They were deleted, or purged by a rotation whose export was not given to the audit.",
    "After a rotation, add every export with `--with`, or with `thsm audit archive --import`. Otherwise follow docs/repair/incidents.md, “The audit log was altered”.",
  ),
  AUDIT_EVICTED: of(
    "Full streams evicted entries that this audit has in no archive or export. The audit skipped the checks that need them.",
    "Add another auditor's segments or an export, if one has the entries. Otherwise run `thsm audit journal` on copies of the nodes' journals to see who signed, and then `thsm audit acknowledge`. See docs/operate/audit.md, “After a gap”.",
  ),
  AUDIT_NOT_READ: of(
    "An evicting stream no longer has entries for which all archiving auditors have signed receipts.",
    "To verify these entries too, repeat the audit on an archiving auditor.",
  ),
  AUDIT_OVERTAKEN: of(
    "The server evicted entries while the audit ran, and no receipts cover them. If no archive has them, the next audit reports `AUDIT_EVICTED`.",
    "Repeat the audit. If this recurs for the same entries, the server withholds them: treat it as compromised.",
  ),
  AUDIT_ROLLED_BACK: of(
    "A stream differs from what an earlier audit read. It was truncated, restored from a backup, or rewritten.",
    altered,
  ),
  AUDIT_EXPORT_DAMAGED: of(
    "A file of an export does not match the manifest. A line was changed, removed or added after the export.",
    "Use another copy of the export. If every copy is damaged, check the manifest itself: compare its SHA-256 digest with the one in `AUDIT_ROTATED` or in your own records.",
  ),
  AUDIT_CHECKPOINT_BAD: of(
    "A checkpoint is malformed, is not signed by the node or key that it names, or cannot be compared.",
    node,
  ),
  AUDIT_CHECKPOINT_WRONG_ROOT: of(
    "A checkpoint's Merkle root does not match `THSM_REQ`. The requests that the node read differ from the stored ones.",
    altered,
  ),
  AUDIT_CHECKPOINT_BEYOND_STREAM: of(
    "A checkpoint covers more requests than are stored. The audit log was truncated.",
    altered,
  ),
  AUDIT_CHECKPOINT_NOT_RECORDED: of(
    "A saved checkpoint is signed by a node, but `THSM_AUDIT` has no such checkpoint from that node. The stream was truncated or replaced.",
    altered,
  ),
  AUDIT_CHECKPOINT_NOT_COMPARED: of(
    "The newest checkpoint covers missing requests, and no majority of the nodes has published a later tree to continue from.",
    "Add the missing requests with `--archive` or `--with`. If they were evicted, repeat the audit after the next checkpoint.",
  ),
  AUDIT_CHECKPOINT_RESTARTED: of(
    "Requests were evicted before a majority of the nodes had read them, so the nodes started a new Merkle tree. Later checkpoints do not cover the earlier requests.",
    "Keep your last saved checkpoint from before the restart. Check that a flood or an outage of the nodes explains the restart, because a compromised NATS server can also cause one.",
  ),
  AUDIT_NODE_INCONSISTENT: of(
    "A node reports that `THSM_REQ` no longer matches what it read earlier. The node has stopped signing checkpoints.",
    altered,
  ),
  AUDIT_SESSION_NOT_OPENED: of("The event that opened a session is missing.", unlessLate),
  AUDIT_SESSION_GAP: of(
    "Requests of a session are missing or share a number, or their count differs from the count in the event that closed the session.",
    `${unlessLate} ${fullStream}`,
  ),
  AUDIT_SESSION_DUPLICATE: of(
    "Two different events open the same session, or two close it.",
    client,
  ),
  AUDIT_SESSION_WRONG_TOKEN: of(
    "A request uses a key of a different token than the one that its session was opened for.",
    client,
  ),
  AUDIT_SESSION_OPEN: of(
    "A session has not been closed. The application is still running, or it crashed.",
    nothing,
  ),
  AUDIT_SESSION_OUTAGE: of(
    "Requests of a session were never stored, or two share a number. Clients of version 0.1.0 cause this during a NATS outage. Checkpoints from k nodes prove that no request was removed.",
    nothing,
  ),
  AUDIT_CHAIN_GAP: of(
    "Messages are missing from the hash chain of a node or a session.",
    unlessLate,
  ),
  AUDIT_CHAIN_FORK: of(
    "A node signed two different messages with the same chain number, or a client did so within one session.",
    "The member ran twice with one identity, was restored from a copy, or is compromised. Stop it. If it is a node, follow docs/repair/incidents.md, “A compromised node”.",
  ),
  AUDIT_CHAIN_BROKEN: of(
    "A message does not link to the previous message in its hash chain.",
    node,
  ),
  AUDIT_CHAIN_ORDER: of(
    "A message is stored after a later message of the same hash chain. It was published again, or moved.",
    "No action is needed if this is rare. If it is frequent, find out who is replaying messages.",
  ),
  AUDIT_REQUEST_DUPLICATE: of("Two different requests from one client have the same id.", client),
  AUDIT_REQUEST_WRONG_ATTEMPT: of(
    "A retry refers to an earlier request that is not stored, differs from the retry, or had already ended.",
    client,
  ),
  AUDIT_REQUEST_UNKNOWN_KEY: of(
    "A request names a key that was never proposed. An honest node does not sign it.",
    "No action is needed, unless the application is expected to use only existing keys.",
  ),
  AUDIT_REQUEST_WITHOUT_RESULT: of(
    "A request has no recorded result, or is recorded as failed although its shares combine to a signature. The client crashed, lost its connection, or timed out early.",
    "No action is needed. The client's log for that time shows the cause.",
  ),
  AUDIT_SHARE_WITHOUT_REQUEST: of("A node answered a request that is not stored.", altered),
  AUDIT_SHARE_WRONG_REQUEST_HASH: of(
    "A node's answer refers to a different request, or to a different position in `THSM_REQ`, than the stored one.",
    altered,
  ),
  AUDIT_SHARE_WRONG_TERMS: of(
    "An answer's key, epoch, session, subject, kind or number of shares does not match the request.",
    node,
  ),
  AUDIT_SHARE_NOT_ASKED: of("A node answered a request that was not addressed to it.", node),
  AUDIT_SHARE_WRONG_PARTY: of("A node answered with a party index that is not its own.", node),
  AUDIT_SHARE_AFTER_EXPIRY: of(
    "A node answered after the request had expired.",
    "Check the node's clock: see docs/operate/monitoring.md, “Clocks”.",
  ),
  AUDIT_SHARE_DUPLICATE: of(
    "A node gave two different answers to one request.",
    `${node} ${fullStream}`,
  ),
  AUDIT_SHARE_NOT_JUDGED: of(
    "An answer was stored so late that the audit no longer had its request in memory. Its shares were not verified and could be invalid.",
    "If one node is often late, verify its answers with `thsm audit explain REQUEST_ID`.",
  ),
  AUDIT_SHARE_AGAINST_POLICY: of("A node signed something that the key's policy forbids.", node),
  AUDIT_SHARE_NOT_APPROVED: of(
    "A node signed with a locked or guarded key, and no statement in force approved the data.",
    "Unless THSM_KEY has lost the statement, treat the node and the client as compromised. If k nodes answered, a signature exists: roll the key.",
  ),
  AUDIT_SHARE_AFTER_ERASED: of(
    "A node signed with a key share after it had confirmed erasing that share. A copy of the share exists.",
    "Investigate the node and its backups. The key is not destroyed until the copy is erased.",
  ),
  AUDIT_SIGNED_WITH_INACTIVE_KEY: of(
    "A node signed with a key that was not active, or before it had accepted its share.",
    `If this is reported for k nodes or more, the key's activation was removed from \`THSM_KEY\`. Otherwise the node misbehaved. ${node}`,
  ),
  AUDIT_WRONG_SHARE: of("A node is proven to have sent an invalid signature share.", node),
  AUDIT_SUSPECT_SHARE: of(
    "The shares for a request are inconsistent, and there are too few to identify the invalid one.",
    "Read the logs of the nodes that the finding names. If there are several such findings, look for a node that they have in common.",
  ),
  AUDIT_WRONG_PROOF: of("A share proof is invalid, or a required share proof is missing.", node),
  AUDIT_FALSE_WORDS: of(
    "A node sent conflicting round messages to other nodes (equivocation), or based its shares on a round message that the sender did not sign.",
    node,
  ),
  AUDIT_RESULT_WITHOUT_REQUEST: of(
    "A client recorded a result for a request that is not stored.",
    `${unlessLate} ${fullStream}`,
  ),
  AUDIT_RESULT_WITHOUT_QUORUM: of(
    "A result does not list exactly k shares, or its shares are missing or do not combine to the signature.",
    "If the named node has crashed, start it: it publishes the shares from its journal, and the finding clears. If that journal is lost, acknowledge the finding. Otherwise shares were withheld or removed, or the client fabricated the result. If the signature is valid, k nodes did produce it: investigate those nodes and the NATS store.",
  ),
  AUDIT_RESULT_WRONG_SIGNATURE: of(
    "A recorded signature does not verify under the public key.",
    "Investigate the client, which recorded a signature that the nodes did not produce. The signature itself is harmless, because no verifier accepts it.",
  ),
  AUDIT_RESULT_WRONG_TERMS: of(
    "A result's key, epoch, session or number of signatures does not match the request.",
    client,
  ),
  AUDIT_RESULT_DUPLICATE: of("Two different events close the same request.", client),
  AUDIT_RESULT_NOT_JUDGED: of(
    "A result was stored so late that the audit no longer had its request in memory. Its signatures were not verified.",
    "Verify it with `thsm audit explain REQUEST_ID`.",
  ),
  AUDIT_RESULT_FALSE_BLAME: of(
    "A result names a node as a culprit, but no recorded evidence proves it.",
    "The client is faulty or compromised, or its evidence was removed from `THSM_AUDIT`. Compare with the client's log. You can clear the node with `thsm node clear`.",
  ),
  AUDIT_NODE_CULPRIT: of(
    "A client recorded signed messages which prove that a node misbehaved.",
    node,
  ),
  AUDIT_NODE_SUSPECT: of(
    "A client observed misbehaviour by a node, but cannot prove it to others.",
    "Investigate the node if several clients report it, or if one client reports it repeatedly.",
  ),
  AUDIT_FALSE_BLAME: of(
    "A client reported a node as a culprit, but its evidence does not prove it.",
    "Investigate the client. It is faulty or compromised.",
  ),
  AUDIT_ROTATED: of(
    "An operator exported old entries and purged them from the streams.",
    "Confirm that the rotation was authorised. Keep the export, and add it to audits with `--with`. `thsm audit import` checks it against its manifest.",
  ),
  AUDIT_ARCHIVED: of(
    "An archiving auditor signed a receipt for a segment of its archive. The audit notes the newest one, and any after a change of the store.",
    nothing,
  ),
  AUDIT_TRIMMED: of(
    "The first entries of a stream were trimmed, and this audit had no archive with them. The receipts of all archiving auditors cover them.",
    "To verify these entries too, run the audit on an archiving auditor, or add a copy of its archive with `--archive`.",
  ),
  AUDIT_ARCHIVE_DAMAGED: of(
    "A segment of the archive is missing, or does not match its receipt. The audit left it out.",
    "Restore the segment from a backup. See docs/operate/storage.md, “A damaged archive”.",
  ),
  AUDIT_ARCHIVE_DIVERGED: of(
    "The streams lost or changed entries that the auditor had archived. Archiving has continued with the new history.",
    "If you have restored or recreated the store, run `thsm audit acknowledge`. Otherwise follow docs/repair/incidents.md, “The audit log was altered”.",
  ),
  AUDIT_ACKNOWLEDGED: of("This auditor has acknowledged a finding or note.", nothing),
  AUDIT_ROSTER_CHANGED: of(
    "A quorum of node administrators approved a change of the members or tokens.",
    "Compare the change with your records.",
  ),
  AUDIT_ROSTER_BY_HAND: of(
    "The roster was changed without approvals, and this auditor has installed that roster too.",
    "Confirm that the change was authorised, and why the nodes could not approve it.",
  ),
  AUDIT_ROSTER_INVALID: of(
    "A member published a proposal, an approval or a roster that is invalid, or that contradicts this auditor's roster.",
    "After a change by hand, run `thsm join` on the auditor. Otherwise compare the roster fingerprints that `thsm node approve` shows on the nodes, and see docs/repair/incidents.md.",
  ),
  AUDIT_NODE_CLEARED: of(
    "An operator cleared the reports against a node with `thsm node clear`.",
    nothing,
  ),
  AUDIT_NODE_RECOVERED: of(
    "A node has lost its journal and continued its hash chain, or its administrator has run `thsm node confirm`.",
    "Ask the node's administrator what happened. If the node was reverted to a snapshot or a backup, have that copy erased, and refresh the keys.",
  ),
  AUDIT_KEY_EVENT_ILLEGAL: of(
    "An event in a key's life cycle is out of order, comes from an unauthorised member, or has impossible values.",
    "The event has no effect. If the key was destroyed and you still need it, run `thsm key keep` before its deletion delay ends. If the events of several nodes are reported, an earlier event was removed from `THSM_KEY`: follow docs/repair/incidents.md, “The audit log was altered”. Otherwise investigate the sender.",
  ),
  AUDIT_KEY_UNTESTED: of(
    "A key was activated without a recorded test signature.",
    "Do not use the key until you have verified a signature from it. Ask the administrator of the client that dealt the key.",
  ),
  AUDIT_KEY_EVENT_REPEATED: of(
    "An event in a key's life cycle repeats an earlier one, or came just after the key's destruction.",
    nothing,
  ),
  AUDIT_SHARES_RELEASED_UNUSED: of(
    "A redeal was not completed, although nodes had given enough shares to a client, or sub-shares to the new nodes.",
    "Find out who ran the redeal and why it ended. If it was not authorised, treat the key as compromised.",
  ),
  AUDIT_KSK_UNEXPLAINED: of(
    "A client requested a KSK's signature, and none of the zone's servers has served a DNSKEY, CDS or CDNSKEY RRset that matches the request.",
    strayKsk,
  ),
  AUDIT_KSK_UNCHECKED: of(
    "The monitoring service cannot account for a KSK. It has stopped, has never seen the zone, or has not kept all its keys or earlier requests.",
    "Read `journalctl -u thsm-monitor`, and check that the auditor reaches the zone's servers over TCP. Then run `thsm audit unexplained` for the period that was not checked.",
  ),
  AUDIT_KSK_VALIDITY: of(
    "A KSK has signed a served RRset for longer than `maxValidity` in `accounting.toml`. An attacker can replay that RRset until the RRSIG expires.",
    `If your signer's policy has that lifetime, raise the setting and acknowledge the finding. Otherwise: ${strayKsk}`,
  ),
  AUDIT_KSK_GAP: of(
    "The monitoring service has missed requests, because entries of `THSM_REQ` or its own records were lost or are unreadable.",
    "Run `thsm audit verify`, and `thsm audit unexplained` for that period. Then acknowledge the finding.",
  ),
  AUDIT_KSK_UNKNOWN_KEY: of(
    "A zone's DNSKEY, CDS or CDNSKEY RRset names a key that the nodes did not generate, and that no listed dealer dealt. Its holder can sign without a record.",
    `If you expect the key, as after a move, acknowledge the finding. Otherwise: ${strayKsk}`,
  ),
};
