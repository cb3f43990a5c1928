/**
 * @module Imports a key. The dealer process reads the file, and this module checks the public key before
 * anything is published. The rest works like key generation.
 */
import { resolve } from "node:path";
import { rsaHashes } from "../../dns/dnskey.js";
import { absolute, algorithmName } from "../../dns/names.js";
import { hasCode, HsmError } from "../../base/errors.js";
import { minModulusBits, type KeyAlgorithm } from "../../scheme/index.js";
import type { DnskeyInfo, ImportedKey, ImportKeyOptions, KeyInfo } from "../api.js";
import type { Bus } from "../bus.js";
import { defaultPolicyOf } from "../keygen/key-proposal.js";
import { limitsOf } from "../keygen/policy-limits.js";
import { open } from "../../base/process/files.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import { dnskeysOf } from "./dnskeys.js";
import { DealingProcess } from "../dealer/dealing-process.js";
import type { ForeignKey, KeyFileOptions } from "./read-key.js";
import { refusal } from "./key-refusals.js";
import { SoleImport } from "./sole-import.js";

type Policy = NonNullable<ImportKeyOptions["policy"]>;

export interface ImportContext {
  readonly bus: Bus;
  readonly parties: number;
  /** Whether this process is dealing the key. */
  readonly isMaking: (keyId: string) => boolean;
  /** Deals the key that the dealer process holds, and activates it. It passes `onProposed` on as that option. */
  readonly make: (
    dealer: DealingProcess,
    algorithm: KeyAlgorithm,
    policy: Policy,
    onProposed: (keyId: string) => void,
  ) => Promise<KeyInfo>;
}

/** Validators accept shorter keys (RFC 8624), but they should no longer be generated. */
const usualBits = 2048;

/** @throws HsmError for an invalid file, key or option; `ERR_CONFLICT` if the token already has the key */
export async function importKey(
  { bus, parties, isMaking, make }: ImportContext,
  options: ImportKeyOptions,
  signal: AbortSignal,
): Promise<ImportedKey> {
  const source = await openSource(options);
  const dealer = new DealingProcess(source.input);
  try {
    // The child has a descriptor of its own.
    await source.close();
    const { path } = source;
    const leastBits = options.allowShort === true ? minModulusBits : usualBits;
    const found = await readKey(
      dealer,
      { ...omitUndefined({ path }), parties, leastBits },
      options,
      signal,
    );
    const dnskeys = await dnskeysOf(options.file, found, options.keyTag);
    const sole = new SoleImport(bus, options.token, found, isMaking);
    sole.requireNew();
    const policy = policyFor(options, found, dnskeys);
    requireFittingLimits(policy, found, dnskeys);
    const key = await sole.run((onProposed) => make(dealer, found.kind, policy, onProposed));
    return { key, dnskeys, copies: found.copies };
  } finally {
    dealer.end();
  }
}

interface Source {
  /** A file descriptor, or the file's content. */
  readonly input: number | Uint8Array;
  /** Absent unless the source is a regular file. */
  readonly path?: string;
  readonly close: () => Promise<void>;
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` */
async function openSource({ file: path, content }: ImportKeyOptions): Promise<Source> {
  if (content !== undefined || path === "-")
    return { input: content ?? 0, close: () => Promise.resolve() };
  const file = await open(path).catch((error: unknown) => {
    const why = error instanceof Error ? error.message : String(error);
    throw refusal(`cannot read the key: ${why}`);
  });
  const stats = await file.stat();
  if (!stats.isDirectory()) {
    const place = stats.isFile() ? { path: resolve(path) } : {};
    return { input: file.fd, ...place, close: () => file.close() };
  }
  await file.close();
  throw refusal(`${path} is a directory: specify a key file`);
}

/** Asks for the passphrase if the file is encrypted. */
async function readKey(
  dealer: DealingProcess,
  options: KeyFileOptions,
  { file, passphrase }: ImportKeyOptions,
  signal: AbortSignal,
): Promise<ForeignKey> {
  const found = await dealer.ask("read", [options], signal);
  if (found !== undefined) return found;
  if (passphrase === undefined) {
    throw refusal(`${file} is encrypted: a passphrase is required`);
  }
  for (const candidate of [await passphrase()].flat()) {
    const secret = Buffer.from(candidate, "utf8");
    try {
      const opened = await dealer.ask("read", [{ ...options, passphrase: secret }], signal);
      if (opened !== undefined) return opened;
    } catch (error) {
      if (!hasCode(error, "ERR_WRONG_PIN")) throw error;
    } finally {
      secret.fill(0);
    }
  }
  throw new HsmError("ERR_WRONG_PIN", `wrong passphrase for ${file}, or the file is damaged`);
}

/** @throws HsmError `ERR_INVALID_ARGUMENT` if the key could not sign for the DNSKEY that its files state */
function requireFittingLimits(
  policy: Policy,
  { kind }: ForeignKey,
  [dnskey]: readonly DnskeyInfo[],
): void {
  const limits = limitsOf(kind, policy);
  if (limits === undefined || dnskey?.zone === undefined) return;
  if (absolute(dnskey.zone, ".") === limits.zone && dnskey.algorithm === limits.algorithm) return;
  const text = `the key belongs to ${dnskey.zone} with ${algorithmName(dnskey.algorithm)}, but its limits would allow only ${limits.zone} with ${algorithmName(limits.algorithm)}: correct or omit --zone`;
  throw refusal(text);
}

/**
 * The key's policy. The token stores no DNSSEC algorithm, so an RSA key whose files state one gets only that algorithm's
 * hash by default. Its DS record then follows from the policy.
 * @throws HsmError `ERR_INVALID_ARGUMENT` if the policy forbids that hash: otherwise the zone's signatures would expire
 */
function policyFor(
  { policy = {}, keyTag }: ImportKeyOptions,
  { algorithm, kind }: ForeignKey,
  dnskeys: readonly DnskeyInfo[],
): Policy {
  const { encodings, hashes } = { ...defaultPolicyOf(kind), ...policy };
  const isStated = algorithm !== undefined || dnskeys[0]?.zone !== undefined;
  if (kind !== "rsa" || !encodings.includes("pkcs1v15")) return policy;
  // A key tag can fit several algorithms.
  const possible = isStated || keyTag !== undefined ? dnskeys.map((one) => one.algorithm) : [];
  const needed = possible.flatMap((one) => rsaHashes.get(one) ?? []);
  const [hash] = needed;
  if (hash === undefined) return policy;
  if (!needed.some((one) => hashes.includes(one))) {
    const text = `${algorithmName(possible[0] ?? 0)} keys sign ${hash} digests, which the policy does not allow: add --hash ${hash}`;
    throw refusal(text);
  }
  const isFixed = isStated || policy.zone !== undefined;
  return isFixed && policy.hashes === undefined ? { ...policy, hashes: [hash] } : policy;
}
