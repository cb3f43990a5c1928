/**
 * @module Signs an audit log checkpoint with the cluster's threshold RSA key. A node contributes only to a
 * checkpoint that it has computed itself, so fewer than k nodes cannot forge one.
 */
import {
  checkpointDigest,
  clusterNoteKey,
  isSignedBy,
  parseCheckpoint,
} from "../streams/checkpoint/checkpoint.js";
import { formatNote, parseNote, signatureOf } from "../streams/checkpoint/note.js";
import { HsmError } from "../base/errors.js";
import type { CallOptions, HsmClient, KeyInfo } from "./api.js";
import { publicKeyDer } from "../keys/public-key.js";

/**
 * Signs a checkpoint with the cluster's checkpoint key. `file` is the text of the checkpoint note.
 * Returns the note with the signature line added.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the key is not a checkpoint key;
 *   `ERR_REFUSED_BY_POLICY` if too few nodes have computed this checkpoint themselves
 */
export async function signedByCluster(
  client: Pick<HsmClient, "openSession">,
  clusterName: string,
  key: KeyInfo,
  file: string,
  options: CallOptions = {},
): Promise<string> {
  const { keyId, token, policy } = key;
  if (!policy.encodings.includes("checkpoint")) {
    throw new HsmError(
      "ERR_INVALID_ARGUMENT",
      `key ${keyId} cannot sign checkpoints: generate a checkpoint key with thsm key generate --encoding checkpoint --hash sha256`,
    );
  }
  const note = parseNote(file);
  const data = Buffer.from(checkpointDigest(parseCheckpoint(note.text)), "hex");
  const session = await client.openSession(token, "thsm audit checkpoint");
  try {
    const input = { keyId, encoding: "checkpoint", hash: "sha256", data } as const;
    const signature = await session.sign(input, options);
    const noteKey = clusterNoteKey(clusterName, keyId, publicKeyDer(key));
    const signatures = [...note.signatures, signatureOf(noteKey, signature)];
    const signed = { text: note.text, signatures };
    if (!isSignedBy(signed, noteKey))
      throw new HsmError("ERR_INTERNAL", "the checkpoint's signature does not verify");
    return formatNote(signed);
  } finally {
    await session.close();
  }
}
