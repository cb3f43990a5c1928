/** @module `thsm knot import`: imports the key files of all of Knot's zones, and reports whether Knot can use the token. */
import { dnskeyOf, publicKeyObject, type KeyInfo } from "../client/index.js";
import { rsaHashes } from "../dns/dnskey.js";
import { codeOf, reasonOf } from "../base/errors.js";
import { Control } from "../knot/control.js";
import { isSameKey, openKeyFiles, type OpenKey } from "../knot/key-files.js";
import { chooseToken } from "../admin/key/choose-key.js";
import { noteUncopiedBackup } from "../admin/backup/copy-notice.js";
import { policyOf } from "../admin/key/policy.js";
import { asUserFor } from "../base/process/service-user.js";
import { printWarning } from "../base/process/terminal.js";
import { keysText, listText } from "../base/util/key-groups.js";
import { oneLine } from "../base/util/one-line.js";
import { command, type Context, type Row } from "./row.js";
import { openUnlockedClient } from "./login.js";
import { untilInterrupted } from "./run.js";

/** An import mostly waits for the nodes. */
const parallelImports = 8;
/** These concern one key. Any other error would recur for every key. */
const keyErrors = /INVALID_ARGUMENT|UNSUPPORTED_MECHANISM|CONFLICT/;

export const socketFlag = {
  "--socket <file>": { help: "Knot's control socket", default: "/run/knot/knot.sock" },
};

export const knotImport: Row = command({
  description: "import the key files of all of Knot's zones, unless the token has them",
  flags: {
    ...socketFlag,
    "--token <name>": "the token for the keys (default: the client's only token)",
    "--allow-short": "also accept RSA keys below 2048 bits",
  },
  help: `
See docs/guides/move.md.`,
  exitCodes: { 3: "do not switch the keystore yet" },
  async run({ socket, token, allowShort = false }, context) {
    // Root opens the files as Knot's user, and then becomes the client's. Only the dealer processes read them.
    const { keys, rolling } = await asUserFor(socket, [], () =>
      openKeyFiles(Control.atSocket(socket)),
    );
    const problems = await importAll(context, keys, token, allowShort).finally(() =>
      Promise.all(keys.flatMap(({ file }) => file?.close() ?? [])),
    );
    if (rolling.length > 0)
      problems.push(
        `${listText(rolling, 5)}: a rollover could add a key file, so set manual: on in the policy`,
      );
    const isClean = problems.length === 0;
    const verdict = isClean
      ? `The token has all ${keys.length} keys, so you can switch the keystore. Until you run thsm knot shred, anyone who reads the key files can sign.`
      : "Do not switch the keystore yet. Correct these problems, and repeat the command.";
    const value = { version: 1, keys: keys.length, problems };
    return { value, text: [...problems.map(oneLine), verdict], isClean };
  },
});

/** Returns a line for each key that the token still lacks. */
async function importAll(
  context: Context,
  keys: readonly OpenKey[],
  wanted: string | undefined,
  allowShort: boolean,
): Promise<string[]> {
  const client = await openUnlockedClient(context);
  const token = chooseToken(client, wanted);
  const held = Map.groupBy(await client.keys(token), ({ id }) => Buffer.from(id).toString("hex"));
  const signal = untilInterrupted();
  const warned = new Set<string>();
  const [imported, problems]: [KeyInfo[], string[]] = [[], []];

  const importKey = async (wantedKey: OpenKey): Promise<string | undefined> => {
    const { id, path, file, tag, algorithm } = wantedKey;
    const same = held.get(id);
    if (same !== undefined)
      return same.every((one) => isSameKey(wantedKey, dnskeyOf(publicKeyObject(one), []).key))
        ? undefined
        : `the token has another key with the id ${id}`;
    if (file === undefined) return `${path} does not exist`;
    // The custodians know a key only by its label, which has room for 64 characters.
    const label = `${wantedKey.zones[0]?.slice(0, 54)} ${wantedKey.isKsk ? "KSK" : "ZSK"} ${tag}`;
    const { key } = await client.importKey({
      token,
      label,
      id: Buffer.from(id, "hex"),
      file: path,
      content: file.fd,
      keyTag: tag,
      allowShort,
      policy: policyOf({ proofs: "on-failure", allowSha1: rsaHashes.get(algorithm) === "sha1" }),
      signal,
      onWarning: (text) => {
        const general = text.replace(label, "");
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
      context.progress(`key ${i + 1} of ${keys.length}`);
      const reason = await importKey(key).catch((error: unknown) => {
        if (keyErrors.test(codeOf(error))) return reasonOf(error);
        throw error;
      });
      if (reason !== undefined) problems.push(`${key.zones[0]} key ${key.tag}: ${reason}`);
    }
  };
  // Every import must end before the client closes, or its proposal would block the next run.
  const ended = await Promise.allSettled(Array.from({ length: parallelImports }, work));
  context.endProgress(`imported ${imported.length} keys`);
  const partial = imported.filter(({ lacking }) => lacking.length > 0);
  if (partial.length > 0)
    printWarning(`a node has no share of ${keysText(partial)}: run thsm status`);
  if (imported.some(({ backup }) => backup)) noteUncopiedBackup(client);
  for (const one of ended) if (one.status === "rejected") throw one.reason;
  return problems;
}
