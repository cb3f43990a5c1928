/**
 * `thsm audit prove` and `check-proof`: Merkle proofs for a verifier who has a checkpoint but not the audit
 * log.
 *
 * @module
 */
import {
  checkProof,
  proveConsistency,
  proveInclusion,
  readCheckpoint,
  readProof,
  type Proof,
} from "../../audit/index.js";
import { hasCode } from "../../base/errors.js";
import { writeFile } from "../../base/process/files.js";
import { clusterOf } from "../../admin/auditing/history.js";
import { witnessesOf, witnessesFlag } from "./checkpoint.js";
import { command, type Group, type Result, type Row } from "../row.js";
import { clusterFileFlag, openLog, sourceFlags } from "./source.js";

const exitCodes = {
  3: "the audit log does not match the checkpoint",
};

const outFlag = {
  "--out <file>": {
    help: "write the proof to this file instead of standard output",
    writes: "file",
  },
} as const;

const inclusion = command({
  description: "prove that a checkpoint covers a request",
  summary: "that a checkpoint covers a request",
  args: { "<request>": "the request's id, or its sequence number in THSM_REQ" },
  flags: {
    ...sourceFlags,
    "--checkpoint <file>": {
      help: "a checkpoint written by thsm audit checkpoint",
      required: true,
    },
    ...outFlag,
  },
  help: `
The proof contains the checkpoint, the signed request and a Merkle path. It
reveals no other entry of THSM_REQ, but a request for several keys is one entry.
Verify it with thsm audit check-proof.`,
  exitCodes,
  async run(flags, context) {
    const note = await readCheckpoint(flags.checkpoint);
    const { source, cluster } = await openLog(flags, context);
    return await writeProof(() => proveInclusion(source, cluster, note, flags.request), flags.out);
  },
});

const consistency = command({
  description: "prove that a checkpoint includes every request that an older one covers",
  summary: "that a checkpoint extends an older one",
  args: {
    "<older>": "file with the older checkpoint",
    "<newer>": "file with the newer checkpoint",
  },
  flags: {
    ...sourceFlags,
    ...outFlag,
  },
  help: `
The proof shows that no request was removed or changed between the two
checkpoints. Verify it with thsm audit check-proof.`,
  exitCodes,
  async run(flags, context) {
    const older = await readCheckpoint(flags.older);
    const newer = await readCheckpoint(flags.newer);
    const { source, cluster } = await openLog(flags, context);
    return await writeProof(() => proveConsistency(source, cluster, older, newer), flags.out);
  },
});

export const proveGroup: Group = {
  description: "create a proof for someone who has a checkpoint but not the audit log",
  commands: { inclusion, consistency },
};

export const auditCheckProof: Row = command({
  description: "verify a proof from thsm audit prove, using only cluster.toml",
  args: { "<file>": "file with the proof" },
  flags: { ...clusterFileFlag, ...witnessesFlag },
  help: `
A proof applies only to the checkpoints that it contains. Compare these with the
checkpoints that you saved.`,
  exitCodes: {
    3: "the proof does not hold, or too few nodes signed its checkpoints",
  },
  async run(flags) {
    const cluster = await clusterOf(flags.cluster);
    const proof = await readProof(flags.file);
    const verdict = checkProof(cluster, proof, witnessesOf(cluster, flags.witnesses));
    const { holds, text, signers } = verdict;
    const by = signers.length > 0 ? `\n  signed by ${signers.join(", ")}` : "";
    const outcome = holds ? "HOLDS" : "DOES NOT HOLD";
    return { value: { version: 1, ...verdict }, text: `${outcome}: ${text}${by}`, isClean: holds };
  },
});

async function writeProof(prove: () => Promise<Proof>, out: string | undefined): Promise<Result> {
  try {
    const proof = await prove();
    const json = JSON.stringify(proof, undefined, 2);
    if (out !== undefined) await writeFile(out, `${json}\n`);
    return { value: proof, text: out === undefined ? json : `proof written to ${out}` };
  } catch (error) {
    if (!hasCode(error, "ERR_AUDIT_MISMATCH")) throw error;
    return { notes: [`thsm: ${error.message}`], isClean: false };
  }
}
