/** @module Writes keys from their backups to BIND's key files, with the help of custodians and without a cluster. */
import { readdir, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { inLanes } from "../../client/changes/bulk.js";
import { Redealers } from "../../client/dealer/redealer.js";
import { Exchange, type ExchangeOptions } from "../../client/restore/exchange.js";
import { chooseByStates, isDestroyed, type Choice } from "../../keys/custodians/current-backup.js";
import { exportRequestText, parseExportRequest } from "../../keys/custodians/export-request.js";
import { dnskeyRecordOf, dsOf, keyTagOf, roleByFlags } from "../../dns/dnskey.js";
import { dateOf } from "../../dns/master-file.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import {
  eraseDrafts,
  requireSafeDirectory,
  syncDirectory,
  writeSecretFile,
} from "../../identity/secret-file.js";
import { mkdir, requireMayWrite } from "../../base/process/files.js";
import { isInside } from "../../streams/topics/receipts.js";
import { groupKeys } from "../../base/util/key-groups.js";
import type { ZoneKey } from "../key/zone-keys.js";

export interface ExportOptions extends ExchangeOptions {
  readonly keys: readonly ZoneKey[];
  /** The backup files that the user has named. */
  readonly named: ReadonlySet<string>;
  readonly out: string;
  readonly reason: string;
  readonly timeoutMs: number;
}

export interface ExportedKey {
  /** Both are absent for a published key without a backup. */
  readonly keyId?: string;
  readonly label?: string;
  readonly zone: string;
  readonly role: "KSK" | "ZSK";
  readonly keyTag: number;
  /** The K*.private file. The K*.key file is beside it. */
  readonly file?: string;
  readonly ds?: string;
  readonly failure?: string;
}

/** One backup, and each DNSKEY record of its key. Zones may share a KSK. */
interface PlannedKey extends Choice {
  readonly uses: readonly ZoneKey[];
}

const code = "ERR_INVALID_ARGUMENT";
const seedless =
  "an Ed25519 key cannot be written as a key file, which needs a seed that the cluster never keeps. Restore it on a new cluster with thsm backup restore --as-new";

/** @throws HsmError `ERR_UNSUPPORTED_MECHANISM`, `ERR_INVALID_ARGUMENT`, `ERR_DEADLINE`, `ERR_ABORTED` */
export async function exportKeys(
  options: ExportOptions,
  signal: AbortSignal,
): Promise<ExportedKey[]> {
  const { reason, timeoutMs, onRemark } = options;
  const all = plan(options);
  const planned = all.filter(({ conflict }) => conflict === undefined);
  const refused = all.filter(({ conflict }) => conflict !== undefined);
  const { conflict: first = "" } = refused[0] ?? {};
  if (planned.length === 0)
    throw new HsmError(first === seedless ? "ERR_UNSUPPORTED_MECHANISM" : "ERR_CONFLICT", first);
  for (const { backup, conflict } of refused) onRemark?.(`${backup.path}: skipped: ${conflict}`);
  const out = await privateDirectory(resolve(options.out), [options.exchange, ...options.named]);
  const dealers = new Redealers();
  const exchange = new Exchange(options, dealers);
  try {
    const entries = await inLanes(
      planned,
      ({ backup }) => backup.hash,
      async ({ backup, uses }) => {
        const key = backup.hash;
        const sealingKey = await dealers.of(key).listen(key, signal);
        const text = Buffer.from(backup.bytes).toString("utf8");
        return { zone: uses[0]?.zone ?? ".", sealingKey, backup: text };
      },
    );
    const expires = new Date(Date.now() + timeoutMs).toISOString();
    const text = exportRequestText({ reason, expires }, entries);
    const { exports } = parseExportRequest(JSON.parse(text));
    const asked = planned.map((one, i) =>
      Object.assign({ key: one.backup.hash, hash: exports[i]?.hash ?? "" }, one),
    );
    await exchange.ask("export", asked, text);
    const steps = {
      finish: (one: PlannedKey) => write(dealers, one, out, signal),
      fail: (one: PlannedKey, failure: string) => resultsOf(one, () => ({ failure })),
    };
    const results = await exchange.finishAll(asked, steps, timeoutMs, signal);
    return [...results, ...refused.map((one) => steps.fail(one, one.conflict ?? ""))].flat();
  } finally {
    dealers.end();
    // The process may have been writing a key.
    await eraseDrafts(out).catch(() => undefined);
    await exchange.close();
  }
}

function plan({ keys, named, onRemark }: ExportOptions): PlannedKey[] {
  const [name] = groupKeys(keys, fileNameOf).find(([, same]) => same.length > 1) ?? [];
  if (name !== undefined) {
    const text = `two of the keys would both be named ${name}: name each key once, and export keys with the same tag separately`;
    throw new HsmError(code, text);
  }
  return groupKeys(keys, ({ saved }) => saved.backups[0]?.hash).flatMap(([, uses]) =>
    uses.slice(0, 1).map(({ saved }) => {
      const { backup, conflict } = chooseByStates(saved, named, onRemark);
      if (isDestroyed(saved.states)) onRemark?.(`warning: key ${backup.file.label} was destroyed`);
      const obstacle = backup.file.algorithm === "ed25519" ? seedless : conflict;
      return obstacle === undefined ? { backup, uses } : { backup, uses, conflict: obstacle };
    }),
  );
}

async function write(
  dealers: Redealers,
  planned: PlannedKey,
  out: string,
  signal: AbortSignal,
): Promise<ExportedKey[]> {
  const { backup, uses } = planned;
  // The clock of a machine that was set up in a hurry must not make the key inactive.
  const since = dateOf(Math.floor(Date.parse(backup.file.time) / 1000));
  const pathOf = (use: ZoneKey, kind: string): string => join(out, `${fileNameOf(use)}.${kind}`);
  try {
    const files = uses.map((use) => ({
      path: pathOf(use, "private"),
      algorithm: use.dnskey.algorithm,
      since,
    }));
    await dealers.of(backup.hash).export(backup.hash, files, signal);
    for (const use of uses) {
      const record = dnskeyRecordOf(use.zone, use.dnskey).replace(" DNSKEY ", " IN DNSKEY ");
      await writeSecretFile(pathOf(use, "key"), `${record}\n`);
    }
    return resultsOf(planned, (use) => ({
      file: pathOf(use, "private"),
      ...(roleByFlags(use.dnskey.flags) === "KSK" && { ds: dsOf(use.zone, use.dnskey) }),
    }));
  } catch (error) {
    if (signal.aborted) throw error;
    return resultsOf(planned, () => ({ failure: reasonOf(error) }));
  }
}

function resultsOf(
  { backup: { file }, uses }: PlannedKey,
  outcome: (use: ZoneKey) => Pick<ExportedKey, "file" | "ds" | "failure">,
): ExportedKey[] {
  return uses.map((use) => ({
    keyId: file.key,
    label: file.label,
    zone: use.zone,
    role: roleByFlags(use.dnskey.flags),
    keyTag: keyTagOf(use.dnskey),
    ...outcome(use),
  }));
}

/** As dnssec-keygen names it, without the extension. */
export function fileNameOf({ zone, dnskey }: ZoneKey): string {
  const name = zone.replaceAll(
    /[^a-z0-9._-]/g,
    (one) => `%${one.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`,
  );
  const numbers = [
    String(dnskey.algorithm).padStart(3, "0"),
    String(keyTagOf(dnskey)).padStart(5, "0"),
  ];
  return `K${name}+${numbers.join("+")}`;
}

/**
 * An empty directory that no other user can enter, so no file is overwritten or exposed. It is checked before the
 * custodians are asked, because they would otherwise have to answer again. People pass the `travelling` directories on.
 */
async function privateDirectory(path: string, travelling: readonly string[]): Promise<string> {
  try {
    await mkdir(path, { recursive: true, mode: 0o700 });
    await syncDirectory(dirname(path));
    requireMayWrite(join(path, "key"));
    const { mode, uid } = await stat(path);
    if ((await readdir(path)).length > 0) throw new Error("it is not empty");
    if ((mode & 0o777) !== 0o700 || uid !== process.geteuid?.())
      throw new Error("it must belong to you and have mode 700, on a file system that has modes");
    await requireSafeDirectory(path);
    for (const other of travelling) {
      if (await isInside(other, path))
        throw new Error(`it is inside ${other}, whose files are copied to other machines`);
    }
    return path;
  } catch (cause) {
    const text = `cannot write key files to ${path}: ${reasonOf(cause)}. Specify a new directory with --out`;
    throw new HsmError(code, text, { cause });
  }
}
