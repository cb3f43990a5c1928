/**
 * `thsm audit checkpoint`: outputs a checkpoint to store elsewhere, so that later truncation or replacement of
 * the audit log is detected.
 *
 * @module
 */
import { witnessedCheckpoint } from "../../audit/index.js";
import { signedByCluster } from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { majorityOf } from "../../base/util/threshold.js";
import { writeFile } from "../../base/process/files.js";
import { chooseKey } from "../../admin/key/choose-key.js";
import { withClient } from "../../admin/member-config.js";
import { command, type GlobalOptions, type Row } from "../row.js";
import { login } from "../login.js";
import { openLog, sourceFlags } from "./source.js";

export const witnessesFlag = {
  "--witnesses <n>": "number of nodes that must have signed (default: more than half)",
};

export const auditCheckpoint: Row = command({
  description: "print or save the newest checkpoint that a majority of nodes have signed",
  flags: {
    ...sourceFlags,
    "--out <file>": {
      help: "write the checkpoint to this file instead of standard output",
      writes: "file",
    },
    ...witnessesFlag,
    "--threshold <key>": {
      help: "also sign the checkpoint with this threshold key (label or id)",
      needsConfig: true,
    },
  },
  help: `
A checkpoint is a signed Merkle root over all requests so far. Store it away
from the NATS servers. Later, thsm audit verify --checkpoint FILE checks that
every request that it covers is still present.

--threshold needs client.toml and a key that was generated with
thsm key generate --encoding checkpoint --hash sha256. A node contributes its
share only to a checkpoint that it has computed itself, so fewer nodes than the
threshold cannot forge the signature.`,
  exitCodes: {
    2: "too few nodes have signed a checkpoint, or another error occurred",
  },
  async run({ out, threshold, witnesses, ...flags }, context) {
    const { source, cluster } = await openLog(flags, context);
    let note = await witnessedCheckpoint(source, cluster, witnessesOf(cluster, witnesses));
    if (threshold !== undefined) note = await signed(context, cluster, threshold, note);
    if (out === undefined) return { value: { note }, text: note.trimEnd() };
    await writeFile(out, note);
    return { value: { note }, text: `checkpoint written to ${out}` };
  },
});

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

/** How many nodes must have signed a checkpoint. @throws HsmError `ERR_INVALID_ARGUMENT` */
export function witnessesOf({ parties }: Cluster, flag: string | undefined): number {
  const nodes = parties.length;
  const witnesses = Number(flag ?? majorityOf(nodes));
  if (Number.isInteger(witnesses) && witnesses >= 1 && witnesses <= nodes) return witnesses;
  throw new HsmError("ERR_INVALID_ARGUMENT", `--witnesses must be a number from 1 to ${nodes}`);
}
