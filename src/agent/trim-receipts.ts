/** @module Checks the receipts that auditors hand to the agents. Auditors cannot write to a stream themselves. */
import type { Msg } from "nats";
import { HsmError } from "../base/errors.js";
import type { Cluster } from "../identity/cluster.js";
import { openClusterEvent } from "../streams/wire/cluster-events.js";
import { assembleMessage, signatureHeader, type SignedMessage } from "../streams/wire/envelope.js";
import type { StreamReader } from "../streams/access/read.js";
import { divergedStream, witnessedTree, type Receipts } from "../streams/topics/receipts.js";
import { isFound } from "../streams/access/replies.js";
import { keySubject, streamNames } from "../streams/wire/subjects.js";
import { signatureOf } from "../streams/connection/headers.js";

/**
 * Any auditor can direct the server's replies to another's subject, where they would displace its receipt. A reply is
 * either unsigned or a stored message.
 */
export function isReply(message: Msg): boolean {
  return message.headers?.has(signatureHeader) !== true || isFound(message);
}

/**
 * Returns the message to store, or undefined if THSM_KEY has this receipt or a later one.
 * @throws HsmError with the reason for a refusal
 */
export async function admitReceipt(
  { data, headers }: Msg,
  cluster: Cluster,
  reader: StreamReader,
  receipts: Receipts,
): Promise<SignedMessage | undefined> {
  const message = assembleMessage(
    streamNames.keys,
    keySubject("receipt"),
    data,
    signatureOf(headers),
  );
  const receipt = openClusterEvent(cluster, message);
  if (receipt?.type !== "archived") throw refusal("it is not a receipt");
  if (!receipts.isNew(receipt)) return undefined;
  if (cluster.roster?.archiving.includes(receipt.auditor) !== true)
    throw refusal(`${receipt.auditor} is not an archiving auditor`);
  if (!cluster.rosters.some(({ hash }) => hash === receipt.roster))
    throw refusal("it names an unknown roster");
  // Padding would let an auditor fill THSM_KEY within the rate limit.
  if (data.length > Buffer.byteLength(JSON.stringify(receipt))) throw refusal("it is padded");
  const hasCheckpoint = receipt.checkpoint !== "" || receipt.subtrees.length > 0;
  if (hasCheckpoint && witnessedTree(cluster, receipt) === undefined)
    throw refusal("its checkpoint is not signed by a majority of the nodes");
  const stream = await divergedStream(reader, receipt);
  if (stream !== undefined) throw refusal(`${stream} does not have the entry that it names`);
  if (!(await receipts.isWithinRate(receipt, Date.now())))
    throw refusal("the auditor has sent too many today");
  return message;
}

function refusal(reason: string): HsmError {
  return new HsmError("ERR_INVALID_MESSAGE", `receipt refused: ${reason}`);
}
