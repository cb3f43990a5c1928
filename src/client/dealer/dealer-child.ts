/**
 * @module The dealer process. It generates, imports or reconstructs a key, and encrypts each share to its
 * party's one-time key, and any backup to the custodians. For an export, it writes the key to files. It exits when the dealing ends or its parent dies. It
 * keeps its parent's priority, because on a busy host a lower one would prolong the life of the whole key.
 */
import { concealProcess } from "../../base/process/conceal.js";
import { publicKeyText, encryptBackup } from "../../keys/custodians/backup.js";
import { readBackupFile } from "../../keys/custodians/joint-backup.js";
import { asHsmError, describeError, HsmError } from "../../base/errors.js";
import { openKey, schemeOf, type Dealt } from "../../scheme/index.js";
import { encryptShare } from "../../streams/wire/sealing.js";
import { readAll, readKey, type ForeignKey, type KeyFileOptions } from "../import/read-key.js";
import { GatheredKey } from "./gathered-key.js";
import { mismatch, writePrivateFiles } from "./key-export.js";
import { keyFileDescriptor, type FromDealer, type ToDealer } from "./protocol.js";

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
process.on("message", (request: ToDealer) => {
  handle(request).catch((error: unknown) => {
    const { code, message } = asHsmError(error, "ERR_INTERNAL", describeError(error));
    reply({ op: "failed", code, message });
  });
});

async function handle(message: ToDealer): Promise<void> {
  switch (message.op) {
    case "prepare": {
      const scheme = schemeOf(message);
      if (scheme === undefined) throw new Error(`unknown scheme ${message.scheme}`);
      prepared = scheme.prepare(message.size, () => reply({ op: "prime-found" }));
      await prepared;
      return;
    }
    case "read": {
      reply({ op: "read", ...(await loadKeyFile(message.options)) });
      return;
    }
    case "deal": {
      if (prepared === undefined) throw new Error("the dealer has no key to deal");
      const deal = await prepared;
      prepared = undefined;
      dealt = await deal(message.parties, message.threshold);
      reply({ op: "dealt", record: dealt.record });
      return;
    }
    case "forget": {
      dealt = undefined;
      return;
    }
    case "seal": {
      if (dealt === undefined) throw new Error("the key has not been dealt yet");
      const plain = dealt.secretOf(message.to.party);
      try {
        reply({ op: "sealed", sealed: await encryptShare(message.to, plain) });
      } catch {
        reply({ op: "unsealable", sealingKey: message.to.sealingKey });
      } finally {
        plain.fill(0);
      }
      return;
    }
    case "back-up": {
      reply({ op: "backed-up", file: await backUp(message) });
      return;
    }
    case "create-one-time-key": {
      const { key } = message;
      const one = await GatheredKey.open();
      gathered.set(key, one);
      reply({ op: "listening", key, sealingKey: one.sealingKey });
      return;
    }
    case "re-encrypt": {
      const { sealed, sealingKey } = message;
      const { key, party } = sealed;
      try {
        const passed = await gatheredFor(key).pass(sealed, sealingKey);
        reply({ op: "passed", key, party, sealed: passed });
      } catch (error) {
        reply({ op: "passed", key, party, fault: describeError(error) });
      }
      return;
    }
    case "take": {
      const { key, party } = message.sealed;
      const fault = await faultOf(() => gatheredFor(key).takeShare(message.sealed, message.record));
      reply({ op: "taken", key, by: String(party), fault });
      return;
    }
    case "take-part": {
      const { key, custodian, given, backup } = message;
      let isEnough = false;
      const fault = await faultOf(async () => {
        isEnough = await gatheredFor(key).takePart(custodian, given, readBackupFile(backup));
      });
      reply({ op: "taken", key, by: custodian, fault, isEnough });
      return;
    }
    case "export": {
      const key = await gatheredFor(message.key).join();
      gathered.delete(message.key);
      await writePrivateFiles(key, message.files);
      reply({ op: "exported", key: message.key });
      return;
    }
    case "reconstruct": {
      const { scheme, whole, publicKey } = await gatheredFor(message.key).join();
      gathered.delete(message.key);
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
      reply({ op: "joined", key: message.key });
    }
  }
}

/** Loads the key file. Returns no key if a passphrase is needed. @throws HsmError as `readKey` */
async function loadKeyFile(options: KeyFileOptions): Promise<{ key?: ForeignKey }> {
  keyFile ??= readAll(keyFileDescriptor);
  const bytes = await keyFile;
  const found = await readKey(bytes, options);
  if (found === undefined) return {};
  bytes.fill(0);
  prepared = Promise.resolve(found.deal);
  return { key: found.key };
}

function gatheredFor(key: string): GatheredKey {
  const one = gathered.get(key);
  if (one === undefined) throw new Error(`the dealer is not expecting shares of key ${key}`);
  return one;
}

/** Returns the error text instead of throwing: one invalid share or part must not fail other pending requests. */
async function faultOf(take: () => Promise<void>): Promise<string | undefined> {
  try {
    await take();
    return undefined;
  } catch (error) {
    return describeError(error);
  }
}

/** Encrypts the key for its custodians. It is reconstructed from the new shares, which also checks them. */
async function backUp({
  subject,
  custodianSet,
}: Extract<ToDealer, { op: "back-up" }>): Promise<Uint8Array> {
  if (dealt === undefined) throw new Error("the key has not been dealt yet");
  const { record } = dealt;
  const scheme = schemeOf(record);
  if (scheme?.recover === undefined) {
    const text = `a key of scheme ${record.scheme} cannot be backed up`;
    throw new HsmError("ERR_UNSUPPORTED_MECHANISM", text);
  }
  const secrets = Array.from({ length: record.threshold }, (_, i) => dealt?.secretOf(i + 1));
  const shares = secrets.filter((one) => one !== undefined);
  let whole: Uint8Array | undefined;
  try {
    whole = await scheme.recover(openKey(record), shares);
    return await encryptBackup(whole, { ...subject, publicKey: publicKeyOf(record) }, custodianSet);
  } finally {
    for (const secret of [whole, ...shares]) secret?.fill(0);
  }
}

function publicKeyOf(record: Dealt["record"]): string {
  return publicKeyText(openKey(record));
}

function reply(message: FromDealer): void {
  process.send?.(message);
}
