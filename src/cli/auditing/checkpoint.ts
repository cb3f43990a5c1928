/**
 * `thsm audit checkpoint`: outputs a checkpoint to store elsewhere, so that later truncation or replacement of
 * the audit log is detected.
 *
 * @module
 */
import type { Command } from "commander";
import { readCheckpoint, witnessedCheckpoint, type Note } from "../../audit/index.js";
import { signedByCluster } from "../../client/index.js";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { majorityOf } from "../../util/threshold.js";
import { writeFile } from "../../process/files.js";
import { withHistory, type SourceFlags } from "../../procedures/auditing/history.js";
import { chooseKey } from "../../procedures/choose-key.js";
import { withClient } from "../../procedures/member-config.js";
import { withSource } from "./source.js";
import { login, print, type GlobalOptions } from "../context.js";

interface CheckpointFlags extends SourceFlags {
  readonly out?: string;
  readonly witnesses?: string;
  readonly threshold?: string;
}

export function addCheckpointCommand(program: Command, audit: Command): void {
  withSource(audit.command("checkpoint"))
    .description("print or save the newest checkpoint that a majority of nodes have signed")
    .option("--out <file>", "write the checkpoint to this file instead of standard output")
    .option("--witnesses <n>", "number of nodes that must have signed (default: more than half)")
    .option("--threshold <key>", "also sign the checkpoint with this threshold key (label or id)")
    .addHelpText(
      "after",
      `
A checkpoint is a signed Merkle root over all requests so far. Store it away
from the NATS servers. Later, thsm audit verify --checkpoint FILE checks that
every request that it covers is still present.

--threshold needs client.toml and a key that was generated with
thsm key generate --encoding checkpoint --hash sha256. A node contributes its
share only to a checkpoint that it has computed itself, so fewer nodes than the
threshold cannot forge the signature.

Example:
  thsm audit checkpoint --out 2026-03-01.checkpoint

Exit codes:
  0  the checkpoint was printed or written
  1  usage error
  2  too few nodes have signed a checkpoint, or another error occurred`,
    )
    .action(async (flags: CheckpointFlags) => {
      await withHistory(flags, async ({ source, cluster }) => {
        const witnesses = witnessesOf(cluster, flags.witnesses);
        const witnessed = await witnessedCheckpoint(source, cluster, witnesses);
        const options = program.opts<GlobalOptions>();
        const note =
          flags.threshold === undefined
            ? witnessed
            : await signed(options, cluster, flags.threshold, witnessed);
        const { out } = flags;
        if (out !== undefined) await writeFile(out, note);
        const text = out === undefined ? note.trimEnd() : `checkpoint written to ${out}`;
        print(options, { note }, text);
      });
    });
}

async function signed(
  options: GlobalOptions,
  { name }: Cluster,
  wanted: string,
  note: string,
): Promise<string> {
  return await withClient(options, async (client) => {
    await login(options, client);
    const key = await chooseKey(client, undefined, wanted);
    return await signedByCluster(client, name, key, note);
  });
}

/**
 * Reads the checkpoint file that a flag names, if any.
 * @throws HsmError `ERR_INVALID_ARGUMENT`
 */
export async function readCheckpoints(path: string | undefined): Promise<Note[]> {
  return path === undefined ? [] : [await readCheckpoint(path)];
}

/** How many nodes must have signed a checkpoint. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function witnessesOf({ parties }: Cluster, flag: string | undefined): number {
  const nodes = parties.length;
  const witnesses = Number(flag ?? majorityOf(nodes));
  if (Number.isInteger(witnesses) && witnesses >= 1 && witnesses <= nodes) return witnesses;
  throw new HsmError("ERR_INVALID_ARGUMENT", `--witnesses must be a number from 1 to ${nodes}`);
}
