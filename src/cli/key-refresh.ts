/** @module `thsm key refresh`: other shares for the nodes that hold a key, which nobody sees meanwhile. */
import type { Command } from "commander";
import type { RefreshProgress, RefreshResult } from "../client/index.js";
import { HsmError } from "../errors.js";
import {
  chooseKey,
  login,
  print,
  say,
  untilInterrupted,
  withClient,
  type GlobalOptions,
} from "./context.js";
import { collect, describeReceipts, keysOf, labelsOf, parseCount } from "./redeal.js";

interface RefreshFlags {
  readonly all?: boolean;
  readonly olderThan?: number;
  readonly token?: string;
  readonly without: readonly string[];
}

const dayMs = 86_400_000;

export function addKeyRefresh(key: Command, program: Command): void {
  key
    .command("refresh")
    .description("give the nodes that hold a key new shares of it, so that stolen ones are useless")
    .argument("[keys...]", "labels, ids, or beginnings of ids")
    .option("--all", "all keys of the token, or of all this client's tokens")
    .option("--older-than <days>", "only those whose shares are older", parseCount)
    .option("--token <name>", "only this token's keys")
    .option("--without <client>", "one that need not follow now; again for more", collect, [])
    .addHelpText(
      "after",
      `
The nodes make the new shares among themselves; nobody sees the key, and no operator has to approve. Signing goes on all
the while, and the public key stays. All nodes that hold the key have to run. Whoever has stolen k-1 shares has to begin
anew: old shares do not go together with new ones. Whoever has k of one time has the key for ever, so do it more often
than nodes are broken into. Backups of custodians stay good. With other nodes, or another number of them: thsm key redeal, which renews ECDSA keys too.

refreshDays in pkcs11d.toml does the same on a timer.

  thsm key refresh ksk
  thsm key refresh --all --older-than 7`,
    )
    .action(async (wanted: string[], flags: RefreshFlags) => {
      if (wanted.length > 0 === (flags.all === true)) {
        throw new HsmError("ERR_INVALID_ARGUMENT", "say which keys, or --all");
      }
      await refresh(program, wanted, flags);
    });
}

async function refresh(program: Command, wanted: string[], flags: RefreshFlags): Promise<void> {
  const options = program.opts<GlobalOptions>();
  const { all, token, without, olderThan = 0 } = flags;
  await withClient(options, async (client) => {
    await login(options, client);
    const known = all === true ? await keysOf(client, token) : [];
    const others = known.filter(({ algorithm }) => algorithm === "p256");
    if (others.length > 0) {
      say(
        `left out, as thsm key redeal renews them: ${others.map(({ label }) => label).join(", ")}`,
      );
    }
    const imported = known.filter(
      ({ algorithm, isImported }) => algorithm === "rsa" && isImported === true,
    );
    if (imported.length > 0) {
      const labels = imported.map(({ label }) => label).join(", ");
      say(
        `imported RSA keys are refreshed only if you name them (docs/threat-model.md): ${labels}`,
      );
    }
    const keys =
      all === true
        ? known.filter((one) => !others.includes(one) && !imported.includes(one))
        : await Promise.all(wanted.map((one) => chooseKey(client, token, one)));
    const due = keys.filter(({ dealtAt }) => Date.parse(dealtAt) <= Date.now() - olderThan * dayMs);
    if (due.length === 0) {
      print(options, [], "no key has shares that are so old");
      return;
    }
    const labels = await labelsOf(client);
    const nameOf = (keyId: string): string => labels.get(keyId) ?? keyId;
    const results = await client.refreshKeys({
      keyIds: due.map(({ keyId }) => keyId),
      without,
      signal: untilInterrupted(),
      onProgress: (so) => say(describeProgress(so, nameOf(so.keyId))),
    });
    const lines = results.map((one) => describeResult(one, nameOf(one.keyId)));
    print(options, results, lines.join("\n"));
    if (results.some(({ failure }) => failure !== undefined)) process.exitCode = 2;
  });
}

function describeProgress({ step, nodes, total }: RefreshProgress, name: string): string {
  const who = nodes.join(", ");
  switch (step) {
    case "ready":
      return `key ${name}: ${nodes.length} of ${total} nodes are ready`;
    case "dealt":
      return `key ${name}: ${who} have dealt`;
    case "accepted":
      return `key ${name}: ${nodes.length} of ${total} nodes have their new shares`;
    case "active":
      return `key ${name}: the new shares sign`;
  }
}

function describeResult({ failure, epoch, ...receipts }: RefreshResult, name: string): string {
  if (failure !== undefined) {
    return `key ${name} was not refreshed: ${failure}; it signs as before`;
  }
  return `key ${name} signs with new shares (epoch ${epoch}); ${describeReceipts(receipts)}`;
}
