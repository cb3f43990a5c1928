/**
 * `thsm audit prove` and `check-proof`: Merkle proofs for a verifier who has a checkpoint but not the audit
 * log.
 *
 * @module
 */
import type { Command } from "commander";
import {
  checkProof,
  proveConsistency,
  proveInclusion,
  readCheckpoint,
  readProof,
  type OpenHistory,
  type Proof,
} from "../../audit/index.js";
import { HsmError } from "../../errors.js";
import { printMessage } from "../../process/terminal.js";
import { writeFile } from "../../process/files.js";
import { clusterOf, withHistory, type SourceFlags } from "../../procedures/auditing/history.js";
import { witnessesOf } from "./checkpoint.js";
import { withSource } from "./source.js";
import { print, type GlobalOptions } from "../context.js";

interface ProveFlags extends SourceFlags {
  readonly out?: string;
}

const exitCodes = `Exit codes:
  0  the proof was created
  1  usage error
  2  an argument is invalid, or the audit log or a file could not be read
  3  the audit log does not match the checkpoint`;

export function addProofCommands(program: Command, audit: Command): void {
  const prove = audit
    .command("prove")
    .description("create a proof for someone who has a checkpoint but not the audit log");

  withSource(prove.command("inclusion"))
    .description("prove that a checkpoint covers a request")
    .summary("that a checkpoint covers a request")
    .argument("<request>", "the request's id, or its sequence number in THSM_REQ")
    .requiredOption("--checkpoint <file>", "a checkpoint written by thsm audit checkpoint")
    .option("--out <file>", "write the proof to this file instead of standard output")
    .addHelpText(
      "after",
      `
The proof contains the checkpoint, the signed request and a Merkle path. It
reveals no other entry of THSM_REQ, but a request for several keys is one entry.
Verify it with thsm audit check-proof.

Example:
  thsm audit prove inclusion 4711 --checkpoint today.checkpoint --out 4711.proof

${exitCodes}`,
    )
    .action(async (request: string, flags: ProveFlags & { checkpoint: string }) => {
      const note = await readCheckpoint(flags.checkpoint);
      await proveBy(program, flags, ({ source, cluster }) =>
        proveInclusion(source, cluster, note, request),
      );
    });

  withSource(prove.command("consistency"))
    .description("prove that a checkpoint includes every request that an older one covers")
    .summary("that a checkpoint extends an older one")
    .argument("<older>", "file with the older checkpoint")
    .argument("<newer>", "file with the newer checkpoint")
    .option("--out <file>", "write the proof to this file instead of standard output")
    .addHelpText(
      "after",
      `
The proof shows that no request was removed or changed between the two
checkpoints. Verify it with thsm audit check-proof.

Example:
  thsm audit prove consistency monday.checkpoint friday.checkpoint \\
    --out week.proof

${exitCodes}`,
    )
    .action(async (older: string, newer: string, flags: ProveFlags) => {
      const [from, to] = [await readCheckpoint(older), await readCheckpoint(newer)];
      await proveBy(program, flags, ({ source, cluster }) =>
        proveConsistency(source, cluster, from, to),
      );
    });

  audit
    .command("check-proof")
    .description("verify a proof from thsm audit prove, using only cluster.toml")
    .argument("<file>", "file with the proof")
    .option("--cluster <file>", "cluster.toml (default: in the directory of $THSM_AUDITOR_CONFIG)")
    .option("--witnesses <n>", "number of nodes that must have signed (default: more than half)")
    .addHelpText(
      "after",
      `
A proof applies only to the checkpoints that it contains. Compare these with the
checkpoints that you saved.

Example:
  thsm audit check-proof --cluster /etc/thsm/cluster.toml 4711.proof

Exit codes:
  0  the proof holds
  1  usage error
  2  a file could not be read
  3  the proof does not hold, or too few nodes signed its checkpoints`,
    )
    .action(async (file: string, flags: { cluster?: string; witnesses?: string }) => {
      const cluster = await clusterOf(flags.cluster);
      const proof = await readProof(file);
      const verdict = checkProof(cluster, proof, witnessesOf(cluster, flags.witnesses));
      const { holds, text, signers } = verdict;
      const by = signers.length > 0 ? `\n  signed by ${signers.join(", ")}` : "";
      const outcome = holds ? "HOLDS" : "DOES NOT HOLD";
      print(program.opts<GlobalOptions>(), { version: 1, ...verdict }, `${outcome}: ${text}${by}`);
      process.exitCode = holds ? 0 : 3;
    });
}

async function proveBy(
  program: Command,
  flags: ProveFlags,
  prove: (history: OpenHistory) => Promise<Proof>,
): Promise<void> {
  await withHistory(flags, async (history) => {
    try {
      const proof = await prove(history);
      const { out } = flags;
      const json = JSON.stringify(proof, undefined, 2);
      if (out !== undefined) await writeFile(out, `${json}\n`);
      const text = out === undefined ? json : `proof written to ${out}`;
      print(program.opts<GlobalOptions>(), proof, text);
    } catch (error) {
      if (!(error instanceof HsmError) || error.code !== "ERR_AUDIT_MISMATCH") throw error;
      printMessage(`thsm: ${error.message}`);
      process.exitCode = 3;
    }
  });
}
