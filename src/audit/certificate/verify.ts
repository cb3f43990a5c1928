/** @module Verifies a certificate of generation. It needs only a cluster.toml that was obtained independently. */
import { HsmError, reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { receiverNames } from "../../keys/dealing.js";
import { toleratedCompromises } from "../../keys/group-key.js";
import { recordFault } from "../../keys/joint-round.js";
import type { KeyRecord } from "../../keys/key-record.js";
import { schemeOf } from "../../scheme/index.js";
import { unpack } from "../../streams/wire/carried.js";
import { GenerationReplay, type KeyCertificate } from "./certificate.js";

/**
 * Returns the key as it was right after its generation.
 * @throws HsmError `ERR_AUDIT_MISMATCH`, with the reason why the certificate proves nothing
 */
export function verifyCertificate(cluster: Cluster, { messages }: KeyCertificate): KeyRecord {
  const replay = new GenerationReplay(cluster);
  for (const [index, message] of messages.entries()) {
    try {
      if (!replay.add(unpack(message))) fail("it is not a step of this generation");
    } catch (error) {
      if (!(error instanceof HsmError)) throw error;
      fail(`message ${index + 1}: ${reasonOf(error)}`);
    }
  }
  const { record, joint } = replay;
  if (record?.state !== "active" || joint === undefined) {
    fail("it does not show a completed generation by the nodes");
  }
  const fault = recordFault(record, joint, record.proposal) ?? signersFault(cluster, record);
  return fault === undefined ? record : fail(fault);
}

/** A retired node's identity key may be anywhere, and a forger would choose a low threshold. */
function signersFault(cluster: Cluster, { proposal, dealing }: KeyRecord): string | undefined {
  const { algorithm, scheme } = proposal;
  const wanted = Math.max(dealing.threshold, cluster.keys.threshold);
  const threshold = schemeOf(proposal)?.thresholdFor?.(wanted) ?? wanted;
  const needed = toleratedCompromises({ algorithm, scheme, threshold }) + 1;
  const serving = receiverNames(dealing).filter(
    (node) => cluster.find("node", node)?.retired === false,
  );
  return serving.length >= needed
    ? undefined
    : `${needed} of its signers must be nodes that are not retired, but ${serving.length} are`;
}

function fail(reason: string): never {
  throw new HsmError("ERR_AUDIT_MISMATCH", reason);
}
