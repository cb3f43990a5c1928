/** @module `thsm knot import`: imports the key files of all of Knot's zones, and reports whether Knot can use the token. */
import { dnskeyOf, publicKeyObject, type KeyInfo } from "../client/index.js";
import { rsaHashes } from "../dns/dnskey.js";
import { codeOf, reasonOf } from "../base/errors.js";
import { explainDanger } from "../health/cluster/safety.js";
import { Control } from "../knot/control.js";
import { isSameKey, openKeyFiles, type KnotKeys, type OpenKey } from "../knot/key-files.js";
import { chooseToken } from "../admin/key/choose-key.js";
import { noteUncopiedBackup } from "../admin/backup/copy-notice.js";
import { configFile } from "../admin/member-config.js";
import { policyOf } from "../admin/key/policy.js";
import { asUserFor } from "../base/process/service-user.js";
import { printWarning } from "../base/process/terminal.js";
import { groupKeys, keysText, listText } from "../base/util/key-groups.js";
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
    const { keys, directories, rolling } = await asUserFor(socket, [], () =>
      openKeyFiles(Control.atSocket(socket)),
    );
    const { problems, held } = await importAll(
      context,
      { keys, directories },
      token,
      allowShort,
    ).finally(() => Promise.all(keys.flatMap(({ file }) => file?.close() ?? [])));
    // THSM_KEY still lists a key whose shares are gone.
    const { readMargins } = await import("../health/jobs/token-keys.js");
    const margins = await readMargins(configFile(context));
    const idle = held.filter(({ keyId }) => {
      const { spare = -1, safety } = margins.get(keyId) ?? {};
      return spare < 0 || safety === "deleted";
    });
    if (idle.length > 0)
      problems.push(
        `the cluster cannot sign with ${keysText(idle)} now, or not for long: run thsm status`,
      );
    const dangers = groupKeys(held, ({ keyId }) => explainDanger(margins.get(keyId))).map(
      ([danger, same]) => `${keysText(same)}: ${danger}`,
    );
    if (rolling.length > 0)
      problems.push(
        `${listText(rolling, 5)}: a rollover could add a key file, so set manual: on in the policy`,
      );
    const isClean = problems.length === 0;
    const verdict = isClean
      ? `The token has all ${keys.length} keys, so you can switch the keystore. Keep the key files until thsm knot shred destroys them, although anyone who reads them can sign.`
      : "Do not switch the keystore yet. Correct these problems, and repeat the command.";
    const value = { version: 1, keys: keys.length, problems, dangers };
    return { value, text: [...dangers, ...problems, verdict].map(oneLine), isClean };
  },
});

/** Returns the keys that the token now has, and a line for each that it still lacks. */
async function importAll(
  context: Context,
  { keys, directories }: Pick<KnotKeys<OpenKey>, "keys" | "directories">,
  wanted: string | undefined,
  allowShort: boolean,
): Promise<{ held: KeyInfo[]; problems: string[] }> {
  const client = await openUnlockedClient(context);
  const token = chooseToken(client, wanted);
  const known = Map.groupBy(await client.keys(token), ({ id }) => Buffer.from(id).toString("hex"));
  const signal = untilInterrupted();
  const warned = new Set<string>();
  const [imported, earlier, problems]: [KeyInfo[], KeyInfo[], string[]] = [[], [], []];

  const importKey = async (wantedKey: OpenKey): Promise<string | undefined> => {
    const {
      id,
      paths: [path],
      file,
      tag,
      algorithm,
    } = wantedKey;
    const same = known.get(id);
    if (same !== undefined) {
      if (!same.every((one) => isSameKey(wantedKey, dnskeyOf(publicKeyObject(one), []).key)))
        return `the token has another key with the id ${id}`;
      return void earlier.push(...same);
    }
    if (file === undefined || path === undefined)
      return `${id}.pem does not exist in ${directories.join(" or ")}`;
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
  if (imported.some(({ backup }) => backup)) noteUncopiedBackup(client);
  for (const one of ended) if (one.status === "rejected") throw one.reason;
  return { held: [...earlier, ...imported], problems };
}
