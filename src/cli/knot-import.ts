/** @module `thsm knot import`: imports the key files of all of Knot's zones, and reports whether Knot can use the token. */
import type { Command } from "commander";
import { dnskeyOf, publicKeyObject, type HsmClient, type KeyInfo } from "../client/index.js";
import { keyTagOf, rsaHashes } from "../dns/dnskey.js";
import { codeOf, reasonOf } from "../errors.js";
import { Control } from "../knot/control.js";
import { openKeyFiles, type KnotKey } from "../knot/key-files.js";
import { chooseToken } from "../procedures/choose-key.js";
import { noteUncopiedBackup } from "../procedures/key/copy-notice.js";
import { policyOf } from "../procedures/key/policy.js";
import { withClient } from "../procedures/member-config.js";
import { asUserFor } from "../process/service-user.js";
import { printWarning } from "../process/terminal.js";
import { keysText, listText } from "../util/key-groups.js";
import { oneLine } from "../util/one-line.js";
import { login, print, untilInterrupted, type GlobalOptions } from "./context.js";
import { showProgress } from "./progress.js";

interface Flags {
  readonly socket: string;
  readonly token?: string;
  readonly allowShort?: boolean;
}

/** An import mostly waits for the nodes. */
const parallelImports = 8;
/** These concern one key. Any other error would recur for every key. */
const keyErrors = /INVALID_ARGUMENT|UNSUPPORTED_MECHANISM|CONFLICT/;

export function addKnotImport(group: Command, program: Command): void {
  group
    .command("import")
    .description("import the key files of all of Knot's zones, unless the token has them")
    .option("--socket <file>", "Knot's control socket", "/run/knot/knot.sock")
    .option("--token <name>", "the token for the keys (default: the client's only token)")
    .option("--allow-short", "also accept RSA keys below 2048 bits")
    .addHelpText(
      "after",
      `
Exits with 3 unless you can switch the keystore. See docs/guides/move.md.

Example:
  thsm knot import`,
    )
    .action((flags: Flags) => moveIn(program.opts(), flags));
}

async function moveIn(options: GlobalOptions, flags: Flags): Promise<void> {
  // Root opens the files as Knot's user, and then becomes the client's. Only the dealer processes read them.
  const { keys, rolling } = await asUserFor(flags.socket, [], () =>
    openKeyFiles(Control.atSocket(flags.socket)),
  );
  const problems = await withClient(options, async (client) => {
    await login(options, client);
    return await importAll(client, keys, flags);
  }).finally(() => Promise.all(keys.flatMap(({ file }) => file?.close() ?? [])));
  if (rolling.length > 0)
    problems.push(
      `${listText(rolling, 5)}: a rollover could add a key file, so set manual: on in the policy`,
    );
  const verdict =
    problems.length === 0
      ? `The token has all ${keys.length} keys, so you can switch the keystore. Until you destroy the key files, anyone who reads them can sign.`
      : "Do not switch the keystore yet. Correct these problems, and repeat the command.";
  const result = { version: 1, keys: keys.length, problems };
  print(options, result, [...problems.map(oneLine), verdict].join("\n"));
  if (problems.length > 0) process.exitCode = 3;
}

/** Returns a line for each key that the token still lacks. */
async function importAll(
  client: HsmClient,
  keys: readonly KnotKey[],
  { token: wanted, allowShort = false }: Flags,
): Promise<string[]> {
  const token = chooseToken(client, wanted);
  const held = Map.groupBy(await client.keys(token), ({ id }) => Buffer.from(id).toString("hex"));
  const [signal, progress, warned] = [untilInterrupted(), showProgress(), new Set<string>()];
  const [imported, problems]: [KeyInfo[], string[]] = [[], []];

  const importKey = async ({
    id,
    path,
    file,
    tag,
    algorithm,
  }: KnotKey): Promise<string | undefined> => {
    const same = held.get(id);
    if (same !== undefined)
      return same.every((one) => tagsOf(one, algorithm).includes(tag))
        ? undefined
        : `the token has another key with the id ${id}`;
    if (file === undefined) return `${path} does not exist`;
    const { key } = await client.importKey({
      token,
      label: id,
      id: Buffer.from(id, "hex"),
      file: path,
      content: file.fd,
      keyTag: tag,
      allowShort,
      policy: policyOf({ proofs: "on-failure", allowSha1: rsaHashes.get(algorithm) === "sha1" }),
      signal,
      onWarning: (text) => {
        const general = text.replace(id, "");
        if (!warned.has(general)) printWarning(text);
        warned.add(general);
      },
    });
    imported.push(key);
    return undefined;
  };
  const queue = keys.entries();
  const work = async (): Promise<void> => {
    for (const [i, key] of queue) {
      progress.update(`key ${i + 1} of ${keys.length}`);
      const reason = await importKey(key).catch((error: unknown) => {
        if (keyErrors.test(codeOf(error))) return reasonOf(error);
        throw error;
      });
      if (reason !== undefined) problems.push(`${key.zone} key ${key.tag}: ${reason}`);
    }
  };
  // Every import must end before the client closes, or its proposal would block the next run.
  const ended = await Promise.allSettled(Array.from({ length: parallelImports }, work));
  progress.end(`imported ${imported.length} keys`);
  const partial = imported.filter(({ lacking }) => lacking.length > 0);
  if (partial.length > 0)
    printWarning(`a node has no share of ${keysText(partial)}: run thsm status`);
  if (imported.some(({ backup }) => backup)) noteUncopiedBackup(client);
  for (const one of ended) if (one.status === "rejected") throw one.reason;
  return problems;
}

/** The token stores no flags. These are a ZSK's and a KSK's, also after a revocation. */
function tagsOf(held: KeyInfo, algorithm: number): number[] {
  const { key } = dnskeyOf(publicKeyObject(held), []);
  return [256, 257, 384, 385].map((flags) => keyTagOf({ flags, algorithm, key }));
}
