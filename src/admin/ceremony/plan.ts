/** @module Plans a ceremony with the cluster's keys, and writes its directory. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { formatKeyFile, type KeyFile } from "../../keys/ceremony/key-file.js";
import type { OriginReport } from "../../keys/ceremony/origin-report.js";
import {
  listAllKeys,
  selectContent,
  inceptionOffset,
  planCeremony,
  type KeyRole,
} from "../../keys/ceremony/plan.js";
import { statementId } from "../../keys/ceremony/statement-text.js";
import type { KeyInfo } from "../../client/index.js";
import type { Dnskey } from "../../dns/dnskey.js";
import { hasCode, HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { lengthOf } from "./views/format.js";
import { summaryOf } from "./views/summary.js";
import { readStatementFiles, writePublicFile, writeStatement } from "./directory.js";
import { planPath, readPlan } from "./files.js";
import { parseRole, parseUntil, readForeignKsk } from "./roles.js";
import { isStatementFor, ksksOf, signersAmong, statementFor, type Signer } from "./signers.js";

/** The roles and `until` are as the operator has typed them. */
interface PlanTerms {
  readonly sign: readonly string[];
  readonly publish?: readonly string[];
  readonly cds?: readonly string[];
  readonly previous?: string;
  readonly until?: string;
  readonly every: number;
  readonly validity: number;
}

export async function planWith(
  findKey: (name: string) => Promise<KeyInfo>,
  request: KeyFile,
  previous: KeyFile | undefined,
  terms: PlanTerms,
): Promise<{ plan: KeyFile; signers: Signer[] }> {
  const start = request.blocks[0]?.time ?? 0;
  const keys: KeyInfo[] = [];
  const resolve = async (role: KeyRole<string>): Promise<KeyRole> => {
    const key = await findKey(role.key);
    keys.push(key);
    return { ...role, key: kskFor(key, request) };
  };
  const resolveAnywhere = (role: KeyRole<string>): Promise<KeyRole> =>
    resolve(role).catch(async (error: unknown) => {
      const isUnknown = hasCode(error, "ERR_UNKNOWN_KEY");
      if (!isUnknown || !existsSync(role.key)) throw error;
      return { ...role, key: await readForeignKsk(role.key, request.zone) };
    });
  const roles = (texts: readonly string[] = []): KeyRole<string>[] =>
    texts.map((text) => parseRole(text, start));
  const plan = planCeremony(request, {
    sign: await Promise.all(roles(terms.sign).map(resolve)),
    publish: await Promise.all(roles(terms.publish).map(resolveAnywhere)),
    cds: await Promise.all(
      roles(terms.cds).map(async (role) =>
        role.key === "delete" ? { ...role, key: "delete" as const } : await resolveAnywhere(role),
      ),
    ),
    every: terms.every,
    validity: terms.validity,
    until: terms.until === undefined ? undefined : parseUntil(terms.until, request),
    previous,
  });
  const signers = signersAmong(keys, plan);
  for (const { key } of signers) {
    const limit = key.guard?.statement.maxValidity ?? Infinity;
    if (terms.validity + inceptionOffset <= limit) continue;
    throw new HsmError(
      "ERR_REFUSED_BY_POLICY",
      `the guard of ${key.label} allows signatures of at most ${lengthOf(limit)}, including the hour before a key set begins: decrease --validity`,
    );
  }
  return { plan, signers };
}

/** An RSA key takes the algorithm of the ZSKs, unless its guard or policy fixes one. */
function kskFor(key: KeyInfo, request: KeyFile): Dnskey {
  const possible = ksksOf(key);
  const used = new Set(listAllKeys(request).map(({ algorithm }) => algorithm));
  const [ksk, another] = possible.filter(({ algorithm }) => used.has(algorithm));
  if (ksk !== undefined && another === undefined) return ksk;
  const reason =
    ksk === undefined
      ? "none of them: choose another KSK"
      : "several of them: give it a guard, which fixes its algorithm";
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `the KSR has the DNSSEC algorithms ${[...used].join(", ")}, and ${key.label} can sign with ${reason}`,
  );
}

/** A repeated command keeps the statements that exist, because approvers may already have them. */
export async function writePlan(
  dir: string,
  plan: KeyFile,
  signers: readonly Signer[],
): Promise<{ id: string; file: string }[]> {
  const existing = existsSync(dir) ? await readStatementFiles(dir) : [];
  const isOtherPlan = existsSync(planPath(dir)) && !isDeepStrictEqual(await readPlan(dir), plan);
  if (
    isOtherPlan ||
    existing.some((one) => !signers.some((signer) => isStatementFor(plan, signer, one)))
  ) {
    throw new HsmError(
      "ERR_CONFLICT",
      `${dir} has the files of another ceremony: choose a new --dir`,
    );
  }
  const texts = signers.flatMap(
    (signer) =>
      existing.find((one) => isStatementFor(plan, signer, one))?.text ??
      statementFor(plan, signer, randomBytes(16).toString("hex")) ??
      [],
  );
  await writePublicFile(planPath(dir), formatKeyFile(plan, "CeremonyPlan", Date.now() / 1000));
  return await Promise.all(
    texts.map(async (text) => ({ id: statementId(text), file: await writeStatement(dir, text) })),
  );
}

/** What each KSK will sign, and the next steps. */
export function describePlan(
  dir: string,
  cluster: string,
  plan: KeyFile,
  signers: readonly Signer[],
  origins: OriginReport,
): string {
  const summaries = signers.map(({ key: { keyId }, dnskey }) =>
    summaryOf(
      {
        action: "sign",
        cluster,
        keyId,
        guard: "",
        nonce: "",
        ...selectContent(plan, dnskey),
      },
      { origins },
    ),
  );
  const needs = signers.map(({ key: { label, guard } }) =>
    guard === undefined
      ? `${label} has no guard, so it signs without approvals.`
      : `${label} needs the approval of ${guard.statement.quorum} of: ${guard.statement.approvers.map(({ name }) => name).join(", ")}.`,
  );
  const approval = [
    `Send each approver a copy of ${dir}. They run:`,
    `  thsm ceremony approve ${dir} --key KEYFILE`,
    `Put the files that they send back into ${dir}.`,
  ];
  const isGuarded = signers.some(({ key }) => key.guard !== undefined);
  const steps = [
    ...needs,
    ...(isGuarded ? approval : []),
    "To write the SKR, run:",
    `  thsm ceremony sign ${dir} -o FILE.skr`,
  ];
  return [...summaries, steps.map(oneLine).join("\n")].join("\n\n");
}
