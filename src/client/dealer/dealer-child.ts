/**
 * @module The dealer process. It generates, imports or reconstructs a key, and encrypts each share to its
 * party's one-time key, and any backup to the custodians. For an export, it writes the key to files. It exits when the dealing ends or its parent dies. It
 * keeps its parent's priority, because on a busy host a lower one would prolong the life of the whole key.
 */
import { concealProcess } from "../../base/process/conceal.js";
import { type BackupSubject, publicKeyText, encryptBackup } from "../../keys/custodians/backup.js";
import { readBackupFile } from "../../keys/custodians/joint-backup.js";
import { asHsmError, describeError, HsmError, reasonOf } from "../../base/errors.js";
import {
  type PublicRecord,
  type SchemeName,
  openKey,
  schemeOf,
  type Dealt,
} from "../../scheme/index.js";
import { type Addressee, encryptShare } from "../../streams/wire/sealing.js";
import { readAll, readKey, type ForeignKey, type KeyFileOptions } from "../import/read-key.js";
import { type WholeKey, GatheredKey } from "./gathered-key.js";
import { mismatch, writePrivateFiles } from "./key-export.js";
import { type PrivateFile, keyFileDescriptor, type FromDealer, type ToDealer } from "./protocol.js";
import type { EncryptedShare } from "../../streams/wire/deals.js";
import type { CustodianSet } from "../../keys/key-record.js";
import type { ReleasedPart } from "../../keys/custodians/restore-request.js";

/** Deals the key that has been loaded, or that is being generated. */
let prepared: Promise<(parties: number, threshold: number) => Dealt | Promise<Dealt>> | undefined;
let dealt: Dealt | undefined;
/** The content of the key file. It is cached, because a pipe can be read only once. */
let keyFile: Promise<Uint8Array> | undefined;
/** Keys that are being reconstructed, by key ID. */
const gathered = new Map<string, GatheredKey>();

concealProcess();
// process.exit would wait for the prime search to finish.
process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
// Ctrl-C reaches the whole process group. The parent decides what happens to the key.
process.on("SIGINT", () => undefined);
process.on("message", ({ id, op, args }: ToDealer<keyof Operations>) => {
  Promise.try((): unknown => Reflect.apply(operations[op], undefined, args)).then(
    (result) => reply({ id, result }),
    (error: unknown) => {
      const { code, message } = asHsmError(error, "ERR_INTERNAL", describeError(error));
      reply({ id, code, message });
    },
  );
});

export type Operations = typeof operations;

/** What the parent can ask for. Every result is sent to it, so none may contain a secret. */
const operations = {
  /** Starts to generate a key. `deal` reports a failure too. */
  async prepare(name: SchemeName, size: number): Promise<void> {
    const scheme = schemeOf(name);
    if (scheme === undefined) throw new Error(`unknown scheme ${name.scheme}`);
    prepared = scheme.prepare(size, () => reply({ id: "prime-found" }));
    await prepared;
  },

  /**
   * Loads the key file that the child was started with, and returns the public part of its key. Undefined if a
   * passphrase is needed: ask again with it. @throws HsmError as `readKey`
   */
  async read(options: KeyFileOptions): Promise<ForeignKey | undefined> {
    keyFile ??= readAll(keyFileDescriptor);
    const bytes = await keyFile;
    const found = await readKey(bytes, options);
    if (found === undefined) return undefined;
    bytes.fill(0);
    prepared = Promise.resolve(found.deal);
    return found.key;
  },

  async deal(parties: number, threshold: number): Promise<PublicRecord> {
    if (prepared === undefined) throw new Error("the dealer has no key to deal");
    const deal = await prepared;
    prepared = undefined;
    dealt = await deal(parties, threshold);
    return dealt.record;
  },

  /** Drops the shares of the last `deal`. */
  forget(): void {
    dealt = undefined;
  },

  async seal(to: Addressee): Promise<EncryptedShare> {
    const plain = requireDealt().secretOf(to.party);
    try {
      return await encryptShare(to, plain);
    } catch {
      const text = `${to.node} sent an invalid one-time encryption key`;
      throw new HsmError("ERR_INVALID_MESSAGE", text);
    } finally {
      plain.fill(0);
    }
  },

  /** Encrypts the key for its custodians. It is reconstructed from the new shares, which also checks them. */
  async backUp(
    subject: Omit<BackupSubject, "publicKey">,
    custodianSet: CustodianSet,
  ): Promise<Uint8Array> {
    const key = requireDealt();
    const { record } = key;
    const scheme = schemeOf(record);
    if (scheme?.recover === undefined) {
      const text = `a key of scheme ${record.scheme} cannot be backed up`;
      throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
    }
    const shares = Array.from({ length: record.threshold }, (_, i) => key.secretOf(i + 1));
    let whole: Uint8Array | undefined;
    try {
      whole = await scheme.recover(openKey(record), shares);
      return await encryptBackup(
        whole,
        { ...subject, publicKey: publicKeyOf(record) },
        custodianSet,
      );
    } finally {
      for (const secret of [whole, ...shares]) secret?.fill(0);
    }
  },

  /** Starts a reconstruction: creates the one-time key to which shares and backup parts are encrypted. */
  async listen(key: string): Promise<string> {
    const one = await GatheredKey.open();
    gathered.set(key, one);
    return one.sealingKey;
  },

  /** Re-encrypts a holder's share for the process that reconstructs the key. This process keeps no copy. */
  pass(sealed: EncryptedShare, sealingKey: string): Promise<EncryptedShare> {
    return gather(sealed.key, (one) => one.pass(sealed, sealingKey));
  },

  /** Adds a holder's share, which must match the public record. */
  take(sealed: EncryptedShare, record: PublicRecord): Promise<void> {
    return gather(sealed.key, (one) => one.takeShare(sealed, record));
  },

  /** Adds a custodian's part of a backup. Returns whether the parts so far open it. */
  takePart(
    key: string,
    custodian: string,
    given: ReleasedPart,
    backup: Uint8Array,
  ): Promise<boolean> {
    return gather(key, (one) => one.takePart(custodian, given, readBackupFile(backup)));
  },

  /** Reconstructs the key from the accepted parts of a backup, and writes it to files instead of dealing it. */
  async export(key: string, files: readonly PrivateFile[]): Promise<void> {
    await writePrivateFiles(await join(key), files);
  },

  /** Reconstructs the key from the accepted shares or parts. The next `deal` deals it. */
  async reconstruct(key: string): Promise<void> {
    const { scheme, whole, publicKey } = await join(key);
    prepared = Promise.resolve(async (parties, threshold) => {
      try {
        const made = await scheme.deal?.(whole, parties, threshold);
        if (made === undefined) throw new TypeError("unreachable");
        if (publicKey === undefined || publicKey === publicKeyOf(made.record)) return made;
        throw mismatch();
      } finally {
        whole.fill(0);
      }
    });
  },
};

function requireDealt(): Dealt {
  if (dealt === undefined) throw new Error("the key has not been dealt yet");
  return dealt;
}

function gatheredFor(key: string): GatheredKey {
  const one = gathered.get(key);
  if (one === undefined) throw new Error(`the dealer is not expecting shares of key ${key}`);
  return one;
}

/** Uses a share or part that someone else has sent. @throws HsmError `ERR_INVALID_KEY_SHARE` for every failure */
async function gather<T>(key: string, use: (one: GatheredKey) => Promise<T>): Promise<T> {
  try {
    return await use(gatheredFor(key));
  } catch (error) {
    throw new HsmError("ERR_INVALID_KEY_SHARE", reasonOf(error));
  }
}

async function join(key: string): Promise<WholeKey> {
  const whole = await gatheredFor(key).join();
  gathered.delete(key);
  return whole;
}

function publicKeyOf(record: PublicRecord): string {
  return publicKeyText(openKey(record));
}

function reply(message: FromDealer): void {
  process.send?.(message);
}
