/** @module Version 2 backups of real shares, made in one process. */
import { custodianOf, type CustodianKey } from "../../../src/keys/custodians/custodian-key.js";
import {
  envelopeHash,
  jointBackupBytes,
  buildJointHead,
  readBackupFile,
  encryptEnvelope,
  type BackupFile,
  type JointBackup,
} from "../../../src/keys/custodians/joint-backup.js";
import { openFilePart } from "../../../src/keys/custodians/parts.js";
import { newDealing } from "../../../src/keys/dealing.js";
import { proposedNumbers } from "../../../src/keys/group-key.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { JointRecorded } from "../../../src/streams/wire/joint.js";
import { validated } from "../../../src/base/validation/validate.js";
import { jointOf, type Held } from "../../scheme/joint-parties.js";
import { examples } from "../../streams/examples.js";

export const exampleSeeds: Record<string, string> = {
  anna: "01".repeat(32),
  bert: "02".repeat(32),
  carla: "03".repeat(32),
};

export function custodiansOf(
  seeds: Record<string, string> = exampleSeeds,
): Promise<CustodianKey[]> {
  return Promise.all(
    Object.entries(seeds).map(([name, seed]) => custodianOf(name, Buffer.from(seed, "hex"))),
  );
}

export async function jointFileOf({ key, shares }: Held): Promise<Uint8Array> {
  const hash = "ab".repeat(32);
  const terms = Object.entries(examples["proposed"]?.body ?? {}).filter(
    ([name]) => !/^(modulus|publicExponent|verification)/.test(name),
  );
  const { algorithm, scheme, threshold } = key;
  const body = {
    ...Object.fromEntries(terms),
    ...proposedNumbers(key.record),
    ...(algorithm === "ed25519" ? { encodings: ["eddsa"] } : {}),
    ...(algorithm === "p256" ? { encodings: ["ecdsa"] } : {}),
    algorithm,
    scheme,
    threshold,
    version: 2,
    type: "joint-recorded",
    requires: ["resharing"],
    purpose: "redeal",
    joint: hash,
    transcript: hash,
    parties: Array.from({ length: key.parties }, (_, i) => `n${i + 1}`),
  };
  const proposal = validated(JointRecorded, body, "ERR_INTERNAL");
  const record = {
    keyId: proposal.key,
    label: "ksk",
    id: "01",
    proposal,
    dealing: newDealing(proposal, hash),
  };
  const head = buildJointHead(record as unknown as KeyRecord, {
    custodians: await custodiansOf(),
    opening: 2,
  });
  const envelopes = [...shares].map(([party, share]) =>
    encryptEnvelope(head, party, jointOf(key).backupOf(key, share)),
  );
  return jointBackupBytes(head, proposal, await Promise.all(envelopes));
}

export function envelopeHashesOf(bytes: Uint8Array): [number, string][] {
  const file = readBackupFile(bytes) as JointBackup;
  return file.envelopes.map((one) => [one.party, envelopeHash(file, one)]);
}

export async function partsOf(
  file: BackupFile,
  custodians: readonly CustodianKey[],
): Promise<Map<number, Uint8Array>> {
  const parts = custodians.map(
    async (one) =>
      [file.custodianKeys.indexOf(one.key), (await openFilePart(one, file)).part] as const,
  );
  return new Map(await Promise.all(parts));
}
