/** @module `thsm key …`: make, list, show and destroy keys. */
import { InvalidArgumentError, type Command } from "commander";
import {
  defaultPolicyOf,
  encodings,
  hashes,
  oneLine,
  dnskeyOf,
  publicKeyObject,
  type Encoding,
  type GenerateKeyOptions,
  type Hash,
  type HsmClient,
  type KeyAlgorithm,
  type KeyInfo,
  type KeygenProgress,
  type RateLimit,
} from "../client/index.js";
import { dsOf } from "../dns/dnskey.js";
import { custodianText } from "../identity/custodian.js";
import { fromHex, toHex } from "../identity/encoding.js";
import {
  chooseKey,
  chooseToken,
  login,
  print,
  say,
  untilInterrupted,
  withClient,
  type GlobalOptions,
} from "./context.js";
import { aboutP256, kindOf, parseAlgorithm, warningFor } from "./key-kinds.js";
import { showProgress } from "./progress.js";
import { addKeyDestroy, addKeyKeep, listDestroyed } from "./key-destroy.js";
import { addKeyRefresh } from "./key-refresh.js";
import { backupIn, withBackupFlags, type BackupFlags } from "./backup-flags.js";
import { addKeyBackup } from "./key-backup.js";
import { addKeyRestore } from "./key-restore.js";
import { parseZone } from "./parse.js";
import { addKeyRedeal } from "./redeal.js";

interface GenerateFlags extends WishFlags, BackupFlags {
  readonly algorithm: KeyAlgorithm;
  readonly bits?: number;
}

/** What may be said of any key that is to be. */
export interface WishFlags {
  readonly label: string;
  readonly algorithm?: KeyAlgorithm;
  readonly token?: string;
  readonly id?: Uint8Array;
  readonly allowSha1?: boolean;
  readonly allowOpaque?: boolean;
  readonly allowRaw?: boolean;
  readonly decrypt?: boolean;
  readonly proofs: "on-failure" | "always";
  readonly hash?: Hash[];
  readonly encoding?: Encoding[];
  readonly client?: string[];
  readonly maxInputs?: number;
  readonly rate?: RateLimit;
  readonly zone?: string;
  readonly undestroyable?: boolean;
}

interface ShowFlags {
  readonly token?: string;
  readonly pem?: boolean;
  readonly ds?: string;
}

/** Returns `thsm key`, for further commands. */
export function addKeyCommands(program: Command): Command {
  const key = program
    .command("key")
    .description("make, list, show, refresh, re-deal and destroy keys");
  addKeyKeep(key, program);
  addKeyRedeal(key, program);
  addKeyRefresh(key, program);
  addKeyBackup(key, program);
  addKeyRestore(key, program);

  withBackupFlags(withWishFlags(key.command("generate")))
    .description("deal a new key to the nodes; the whole private key exists only while it is dealt")
    .option("--algorithm <name>", "rsa, ed25519 (15) or p256 (13)", parseAlgorithm, "rsa")
    .option("--bits <n>", "RSA's size: 1024, 2048, 3072 or 4096 (default: 2048)", parseBits)
    .addHelpText(
      "after",
      `
Nodes enforce all of it by themselves, for the whole life of the key. SHA-1, opaque payloads and raw
blocks are off unless asked for. Each node counts --rate by itself: of n nodes with threshold k the
cluster makes n/k times as many signatures at most.

${aboutP256}

  thsm key generate --label zsk --hash sha256 --encoding pkcs1v15 --rate 10000/3600
  thsm key generate --label csk --algorithm ed25519 --zone example.com
  thsm key generate --label ksk --custodians *.custodian.toml --backup /var/lib/thsm/backup`,
    )
    .action(async (flags: GenerateFlags) => {
      const options = program.opts<GlobalOptions>();
      const backup = await backupIn(flags);
      const { key: made } = await showDealing(options, async (client, run) => {
        const { algorithm, bits } = flags;
        const warning = await warningFor(client, algorithm);
        if (warning !== undefined) say(warning);
        const size = bits === undefined ? {} : { modulusBits: bits };
        const wish = { ...wishOf(client, flags), algorithm, ...size, ...backup };
        return { key: await client.generateKey({ ...wish, ...run }) };
      });
      print(options, plain(made), made.keyId);
    });

  key
    .command("list")
    .description("the active keys of this client's tokens")
    .option("--token <name>", "only this token's")
    .option("--destroyed", "the destroyed keys instead, and until when each can be revived")
    .action(async ({ token, destroyed }: { token?: string; destroyed?: boolean }) => {
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        if (destroyed === true) return await listDestroyed(options, client, token);
        const tokens = token === undefined ? client.tokens : [token];
        const keys = (await Promise.all(tokens.map((name) => client.keys(name)))).flat();
        const rows = keys.map(
          (one) =>
            `${one.keyId}  ${one.token}  ${kindOf(one)}  ${one.threshold}-of-${one.parties.length}  ${one.createdAt}  ${one.label}${one.isImported === true ? " (imported)" : ""}${backupText(one)}${withoutShare(one)}${ending(one)}`,
        );
        print(
          options,
          keys.map(plain),
          rows.length > 0 ? rows.map(oneLine).join("\n") : "no active key",
        );
        if (keys.some(({ algorithm }) => algorithm === "p256")) say(aboutP256);
      });
    });

  key
    .command("show")
    .description("a key's public record")
    .argument("<key>", "label, id, or the beginning of an id")
    .option("--token <name>", "look only in this token")
    .option("--pem", "print only the public key (SubjectPublicKeyInfo)")
    .option("--ds <zone>", "print only the DS record that it has as this zone's KSK", parseZone)
    .action(async (wanted: string, { token, pem, ds: zone }: ShowFlags) => {
      const options = program.opts<GlobalOptions>();
      await withClient(options, async (client) => {
        const found = await chooseKey(client, token, wanted);
        if (pem === true) {
          print(options, { keyId: found.keyId, pem: pemOf(found) }, pemOf(found).trimEnd());
        } else if (zone !== undefined) {
          const ds = dsOf(zone, dnskeyOf(publicKeyObject(found), found.policy.hashes));
          print(options, { keyId: found.keyId, ds }, ds);
        } else {
          const fields = Object.entries(plain(found));
          const lines = fields.map(([name, value]) => `${name.padEnd(16)}${shown(value)}`);
          print(options, plain(found), lines.join("\n"));
        }
      });
    });

  addKeyDestroy(key, program);
  return key;
}

/** The flags of `WishFlags`. */
export function withWishFlags(command: Command): Command {
  return command
    .requiredOption("--label <label>", "a name for people")
    .option("--token <name>", "which token the key belongs to (default: the only one)")
    .option("--id <hex>", "PKCS#11's CKA_ID (default: 20 random bytes)", parseHex)
    .option("--allow-sha1", "let the nodes sign SHA-1 digests with this key")
    .option("--allow-opaque", "let the nodes pad and sign bytes that are no DigestInfo")
    .option("--allow-raw", "let the nodes sign whole blocks without padding (dangerous)")
    .option(
      "--decrypt",
      "a key for decryption, and for nothing else unless --allow-raw is given too",
    )
    .option("--encoding <name>", `only this encoding, again for more: ${all(encodings)}`, collect)
    .option("--hash <name>", `only this hash, again for more: ${all(hashes)}`, collect)
    .option("--client <name>", "only this client of the token, again for more", collect)
    .option(
      "--zone <name>",
      "sign nothing but this zone's record sets; ed25519 alone shows nodes what it signs",
      parseZone,
    )
    .option(
      "--undestroyable",
      "programs cannot destroy it, and only node administrators erase its shares",
    )
    .option("--max-inputs <n>", "most signatures in one request, 1 to 64", parseCount)
    .option("--rate <n/seconds>", "most signatures of each node, as 1000/3600", parseRate)
    .option("--proofs <when>", "share proofs: on-failure or always", parseProofs, "on-failure");
}

/** A dealing with its progress on the terminal; Ctrl-C ends it. */
export async function showDealing<T extends { readonly key: KeyInfo }>(
  options: GlobalOptions,
  deal: (client: HsmClient, run: Pick<GenerateKeyOptions, "signal" | "onProgress">) => Promise<T>,
): Promise<T> {
  return await withClient(options, async (client) => {
    await login(options, client);
    const signal = untilInterrupted();
    const progress = showProgress();
    try {
      const onProgress = (step: KeygenProgress): void => progress.update(describeProgress(step));
      const made = await deal(client, { signal, onProgress });
      progress.end(`key ${made.key.keyId} is active${withoutShare(made.key)}`);
      const { ignoringZone = [] } = made.key;
      if (ignoringZone.length > 0) {
        say(
          `${ignoringZone.join(", ")} did not say that they keep to the key's zone: nodes of earlier releases sign anything` +
            " with it. Upgrade them; thsm key show tells whether they keep to it then.",
        );
      }
      return made;
    } catch (error) {
      progress.end("no key was made");
      throw error;
    }
  });
}

export function wishOf(
  client: HsmClient,
  flags: WishFlags,
): Pick<GenerateKeyOptions, "token" | "label" | "id" | "policy" | "isUndestroyable"> {
  return {
    token: chooseToken(client, flags.token),
    label: flags.label,
    ...(flags.id === undefined ? {} : { id: flags.id }),
    policy: policyOf(flags),
    ...(flags.undestroyable === true ? { isUndestroyable: true } : {}),
  };
}

function policyOf(flags: WishFlags): NonNullable<GenerateKeyOptions["policy"]> {
  const { allowOpaque, allowRaw, allowSha1, maxInputs, client, rate, proofs, zone } = flags;
  const { encodings: padded, hashes: safe } = defaultPolicyOf(flags.algorithm ?? "rsa");
  const allEncodings = distinct([
    ...also(flags.decrypt, "decrypt" as const),
    // Who has a key for decryption asks for raw, or for nothing else.
    ...(flags.encoding ?? (flags.decrypt === true && allowRaw !== true ? [] : padded)),
    ...also(allowOpaque, "pkcs1v15-opaque" as const),
    ...also(allowRaw, "raw" as const),
  ]);
  const allHashes = distinct([...also(allowSha1, "sha1" as const), ...(flags.hash ?? safe)]);
  // Which kind of key a file has, and what that is for by itself, tells the file.
  const isOpen = flags.algorithm === undefined;
  return {
    ...(isOpen && allEncodings.join() === padded.join() ? {} : { encodings: allEncodings }),
    ...(isOpen && allHashes.join() === safe.join() ? {} : { hashes: allHashes }),
    proofs,
    ...(maxInputs === undefined ? {} : { maxInputs }),
    ...(client === undefined ? {} : { clients: distinct(client) }),
    ...(rate === undefined ? {} : { rate }),
    ...(zone === undefined ? {} : { zone }),
  };
}

function also<T>(isWanted: boolean | undefined, one: T): T[] {
  return isWanted === true ? [one] : [];
}

function distinct<T>(values: readonly T[]): T[] {
  return [...new Set(values)];
}

function all(names: readonly string[]): string {
  return names.join(", ");
}

function collect(name: string, before: readonly string[] = []): string[] {
  return [...before, name];
}

function parseCount(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new InvalidArgumentError("expected a positive number");
  return Number(text);
}

function parseRate(text: string): RateLimit {
  const [signatures, perSeconds, more] = text.split("/");
  if (perSeconds === undefined || more !== undefined) {
    throw new InvalidArgumentError("expected signatures and seconds, as 1000/3600");
  }
  return { signatures: parseCount(signatures ?? ""), perSeconds: parseCount(perSeconds) };
}

function describeProgress({ step, done, total }: KeygenProgress): string {
  const count = total === undefined ? "" : ` ${done} of ${total}`;
  const texts = {
    primes: `searching for safe primes,${count} found`,
    propose: "publishing the public record",
    ready: `nodes ready:${count}`,
    deal: "sealing the key shares",
    accepted: `nodes accepted:${count}`,
    test: "making a test signature",
    active: "active",
  };
  return texts[step];
}

export function plain(key: KeyInfo): Record<string, unknown> {
  return {
    keyId: key.keyId,
    token: key.token,
    label: key.label,
    id: toHex(key.id),
    algorithm: key.algorithm,
    ...(key.algorithm === "rsa" ? { modulusBits: key.modulusBits } : {}),
    threshold: key.threshold,
    mayBeStolen: key.mayBeStolen,
    parties: key.parties,
    epoch: key.epoch,
    dealtAt: key.dealtAt,
    ...(key.older.length === 0
      ? {}
      : { olderShares: key.older.map(({ epoch, nodes }) => `${epoch}:${nodes.join(",")}`) }),
    state: key.state,
    createdAt: key.createdAt,
    encodings: key.policy.encodings,
    hashes: key.policy.hashes,
    maxInputs: key.policy.maxInputs,
    proofs: key.policy.proofs,
    ...(key.policy.clients === undefined ? {} : { clients: key.policy.clients }),
    ...(key.policy.rate === undefined
      ? {}
      : { rate: `${key.policy.rate.signatures}/${key.policy.rate.perSeconds}` }),
    ...(key.policy.zone === undefined ? {} : { zone: key.policy.zone }),
    ...(key.ignoringZone?.length ? { ignoringZone: key.ignoringZone } : {}),
    ...(key.publicNames?.label === undefined ? {} : { publicLabel: key.publicNames.label }),
    ...(key.publicNames?.id === undefined ? {} : { publicId: toHex(key.publicNames.id) }),
    ...(key.letGo === undefined ? {} : { letGo: key.letGo }),
    ...(key.ends === undefined ? {} : { ends: key.ends }),
    ...(key.owner === undefined ? {} : { isSessionKey: true }),
    ...(key.isUndestroyable === true ? { isUndestroyable: true } : {}),
    ...(key.isImported === true ? { isImported: true } : {}),
    ...(key.backup === undefined
      ? {}
      : {
          backup: key.backup.hash,
          custodians: key.backup.custodians.map(custodianText),
          custodianThreshold: key.backup.opening,
        }),
    ...(key.point === undefined
      ? { modulus: toHex(key.modulus), publicExponent: toHex(key.publicExponent) }
      : { point: toHex(key.point) }),
  };
}

function shown(value: unknown): string {
  return Array.isArray(value) ? value.join(" ") : String(value);
}

function backupText({ backup }: KeyInfo): string {
  if (backup === undefined) return "";
  return ` (backup: any ${backup.opening} of ${backup.custodians.length} custodians)`;
}

/** Until when others have a key that programs have destroyed, or a session may have its own. */
function ending({ ends, letGo, owner }: KeyInfo): string {
  if (ends === undefined) return "";
  return owner === undefined
    ? ` (destroyed by programs of ${letGo?.join(", ")}; for others until ${ends}; thsm key keep takes it back)`
    : " (of a program's session)";
}

/** What an operator should know of a key that not all nodes hold: it survives the loss of fewer. */
function withoutShare({ lacking, older }: KeyInfo): string {
  const missing = lacking.length === 0 ? "" : ` (without a share: ${lacking.join(", ")})`;
  const left = older.map(({ epoch, nodes }) => ` (shares of epoch ${epoch}: ${nodes.join(", ")})`);
  return [missing, ...left].join("");
}

function pemOf(key: KeyInfo): string {
  return publicKeyObject(key).export({ type: "spki", format: "pem" }).toString();
}

function parseBits(text: string): number {
  if (!["1024", "2048", "3072", "4096"].includes(text)) {
    throw new InvalidArgumentError("expected 1024, 2048, 3072 or 4096");
  }
  return Number(text);
}

function parseHex(text: string): Uint8Array {
  if (!/^([0-9a-f]{2}){1,255}$/i.test(text)) {
    throw new InvalidArgumentError("expected 1 to 255 bytes in hex");
  }
  return fromHex(text.toLowerCase(), "id");
}

function parseProofs(text: string): string {
  if (text !== "on-failure" && text !== "always") {
    throw new InvalidArgumentError("expected on-failure or always");
  }
  return text;
}
