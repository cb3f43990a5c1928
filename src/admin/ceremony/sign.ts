/** @module Submits the approvals of a ceremony, has the nodes sign the plan's bundles, and writes the SKR. */
import { hash as digestOf, verify } from "node:crypto";
import { signedDataOf } from "../../keys/ceremony/bundle.js";
import {
  expiryOf,
  selectRrset,
  type Block,
  type KeyFile,
  formatKeyFile,
} from "../../keys/ceremony/key-file.js";
import { approvalNamespace, sshSigner, vetoNamespace } from "../../keys/ceremony/ssh-signature.js";
import { statementTime } from "../../keys/ceremony/statement-text.js";
import {
  publicKeyObject,
  type HsmClient,
  type SigningSession,
  type SignInput,
} from "../../client/index.js";
import { rsaHashes } from "../../dns/dnskey.js";
import { curveWith } from "../../dns/ecdsa-curves.js";
import { HsmError, reasonOf } from "../../base/errors.js";
import { counted } from "../../base/util/format.js";
import { activeKeys } from "../key/select.js";
import { type SignedStatement, type Warn, readStatements, writePublicFile } from "./directory.js";
import { isStatementFor, type Signer, signersAmong } from "./signers.js";
import { readPlan } from "./files.js";

/** Seconds. Nodes refuse a signature that has expired by their own clocks, when its turn comes. */
const expiryMargin = 60;

/** Options of `signCeremony`. */
export interface CeremonyOptions {
  /** The path of the SKR. The file is written only if every signature succeeds. */
  readonly output: string;
  /** Search only this token for the KSKs. */
  readonly token?: string;
  /** Receives warnings, such as that an approval was ignored, or that the SKR is partial. */
  readonly onWarning?: (text: string) => void;
}

/** The result of `signCeremony`. Times are in UTC, in ISO 8601 format. */
export interface CeremonyResult {
  readonly file: string;
  readonly zone: string;
  /** The ids of the statements that were submitted. */
  readonly statements: readonly string[];
  /** The number of bundles in the SKR. */
  readonly signed: number;
  /** The number of bundles that were skipped because they have expired. */
  readonly expired: number;
  /** The number of bundles beyond the KSK's look-ahead. A later call signs them without new approvals. */
  readonly remaining: number;
  /** When the last signatures expire. */
  readonly expires: string;
  /** From then on, the name server may use a ZSK that no signed key set has. */
  readonly renewBefore: string;
}

/**
 * Submits the approvals, has the nodes sign the planned key sets, and writes the SKR, like
 * `thsm ceremony sign`. `dir` is the directory that `thsm ceremony plan` wrote for a KSR, with the
 * approvers' files. The client must be unlocked.
 * @throws HsmError `ERR_REFUSED_BY_POLICY` after a veto or with too few approvals; `ERR_CONFLICT`
 * if no statement matches the plan; `ERR_EXPIRED`; `ERR_UNKNOWN_KEY`; `ERR_INVALID_ARGUMENT`
 */
export async function signCeremony(
  client: HsmClient,
  dir: string,
  options: CeremonyOptions,
): Promise<CeremonyResult> {
  return await signPlan(client, await readCeremony(dir, options.onWarning), options);
}

interface Ceremony {
  readonly dir: string;
  readonly plan: KeyFile;
  readonly statements: readonly SignedStatement[];
}

/** Lets a command ask for the PIN only after the checks have passed, and show each step. */
interface Terminal {
  login(): Promise<void>;
  readonly progress: (text: string) => void;
  readonly endProgress: (text: string) => void;
  onWritten(result: CeremonyResult): void;
}

export async function readCeremony(dir: string, warn?: Warn): Promise<Ceremony> {
  return { dir, plan: await readPlan(dir), statements: await readStatements(dir, warn) };
}

export async function signPlan(
  client: HsmClient,
  ceremony: Ceremony,
  { output, token, onWarning: warn = () => {} }: CeremonyOptions,
  terminal?: Terminal,
): Promise<CeremonyResult> {
  const { plan } = ceremony;
  const signers = signersAmong(await activeKeys(client, token), plan);
  const approved = signers.flatMap((signer) => approvedStatement(ceremony, signer, warn) ?? []);
  const { due, later } = dueBlocks(plan, signers, Date.now() / 1000);
  await terminal?.login();
  for (const { text, approvals } of approved)
    await client.submitStatement({ text, approvals }, { reportsSkr: true });
  const blocks = await signBlocks(client, plan.zone, due, signers, terminal);
  const skr = formatKeyFile({ ...plan, blocks }, "SignedKeyResponse", Date.now() / 1000);
  await writePublicFile(output, skr);
  const result = {
    file: output,
    zone: plan.zone,
    statements: approved.map(({ id }) => id),
    signed: due.length,
    expired: plan.blocks.length - due.length - later.length,
    remaining: later.length,
    expires: statementTime(Math.max(...due.map(expiryOf))),
    renewBefore: statementTime((later[0] ?? due.at(-1))?.time ?? 0),
  };
  terminal?.onWritten(result);
  try {
    for (const { text } of approved) await client.reportSkr(text, new Date(result.expires));
  } catch (error) {
    // The SKR is usable without the report, so a failure here must not keep a script from importing it.
    if (!(error instanceof HsmError)) throw error;
    warn(
      `the SKR is valid, but thsm status does not count it until you repeat this command: ${reasonOf(error)}`,
    );
  }
  if (later[0] !== undefined)
    warn(
      `the SKR is partial, because the KSK may not sign further ahead. Repeat this command between ${statementTime(signableFrom(later[0], signers))} and ${result.renewBefore}, and import the result`,
    );
  return result;
}

/** Nodes make these checks too. Making them here names the people, and submits nothing unless every KSK can sign. */
function approvedStatement(
  { dir, plan, statements }: Ceremony,
  signer: Signer,
  warn: Warn,
): SignedStatement | undefined {
  const { label, guard } = signer.key;
  if (guard === undefined) return undefined;
  const found = statements.find((one) => isStatementFor(plan, signer, one));
  if (found === undefined) {
    throw new HsmError(
      "ERR_CONFLICT",
      `${dir} has no statement that matches its plan and the present guard of ${label}: run thsm ceremony plan with a new --dir, and have that approved`,
    );
  }
  const { approvers, quorum } = guard.statement;
  const byName = (signatures: readonly string[], namespace: string): Map<string, string> =>
    new Map(
      signatures.flatMap((signature) => {
        const key = sshSigner(found.text, signature, namespace);
        return approvers
          .filter((one) => one.key === key)
          .map(({ name }) => [name, signature] as const);
      }),
    );
  const [objector] = byName(found.vetoes, vetoNamespace).keys();
  if (objector !== undefined) {
    throw new HsmError(
      "ERR_REFUSED_BY_POLICY",
      `${objector} has vetoed ${found.file}: deliver the veto with "thsm ceremony submit ${dir} --veto", and plan a new ceremony`,
    );
  }
  const approvals = byName(found.approvals, approvalNamespace);
  const foreign = found.approvals.length - approvals.size;
  if (foreign > 0)
    warn(
      `ignoring ${counted(foreign, "approval")} by keys that the guard of ${label} does not list`,
    );
  if (approvals.size >= quorum) return { ...found, approvals: [...approvals.values()] };
  const missing = approvers.map(({ name }) => name).filter((name) => !approvals.has(name));
  throw new HsmError(
    "ERR_REFUSED_BY_POLICY",
    `${found.file} has ${approvals.size} of ${counted(quorum, "required approval")}: ask ${missing.join(" or ")} to run thsm ceremony approve, and put their .sig files into ${dir}`,
  );
}

/** `due` is an unbroken run, because a name server would serve expired signatures in a gap. */
function dueBlocks(
  { blocks }: KeyFile,
  signers: readonly Signer[],
  now: number,
): { due: Block[]; later: Block[] } {
  const first = blocks.find((block) => expiryOf(block) > now + expiryMargin);
  if (first === undefined)
    throw new HsmError("ERR_EXPIRED", "all key sets of the plan have expired: create a new KSR");
  if (signableFrom(first, signers) > now) {
    throw new HsmError(
      "ERR_REFUSED_BY_POLICY",
      `the KSK may not yet sign as far ahead as the first key set: repeat this command after ${statementTime(signableFrom(first, signers))}`,
    );
  }
  const due = blocks.slice(blocks.indexOf(first));
  const end = due.findIndex((block) => signableFrom(block, signers) > now);
  return end < 0 ? { due, later: [] } : { due: due.slice(0, end), later: due.slice(end) };
}

function signableFrom(block: Block, signers: readonly Signer[]): number {
  const limits = signers
    .filter(({ dnskey }) => block.rrsigs.some(({ tag }) => tag === dnskey.tag))
    .flatMap(({ key }) => [
      key.guard?.statement.lookAhead ?? Infinity,
      key.policy.maxValidity ?? Infinity,
    ]);
  return expiryOf(block) - Math.min(...limits);
}

async function signBlocks(
  client: HsmClient,
  zone: string,
  blocks: readonly Block[],
  signers: readonly Signer[],
  terminal: Terminal | undefined,
): Promise<Block[]> {
  const sessions = new Map<Signer, SigningSession>();
  const signed: Block[] = [];
  try {
    for (const signer of signers) {
      sessions.set(
        signer,
        await client.openSession(signer.key.token, `thsm ceremony ${process.pid}`),
      );
    }
    for (const block of blocks) {
      terminal?.progress(`signing key set ${signed.length + 1} of ${blocks.length}`);
      const rrsigs = [...sessions].flatMap(([signer, session]) =>
        block.rrsigs
          .filter(({ tag }) => tag === signer.dnskey.tag)
          .map(async (rrsig) => {
            const data = signedDataOf(
              { zone, key: signer.dnskey },
              rrsig,
              rrsig.type,
              selectRrset(block, rrsig.type),
            );
            return { ...rrsig, signature: await signData(session, signer, data) };
          }),
      );
      signed.push({ ...block, rrsigs: await Promise.all(rrsigs) });
    }
    return signed;
  } finally {
    terminal?.endProgress(`signed ${counted(signed.length, "key set")}`);
    await Promise.all([...sessions.values()].map((session) => session.close()));
  }
}

/** Verifies the signature as a resolver would, because BIND imports an SKR without doing so. */
async function signData(
  session: SigningSession,
  { key, dnskey }: Signer,
  data: Buffer,
): Promise<Buffer> {
  const hash = rsaHashes.get(dnskey.algorithm) ?? curveWith("dnssec", dnskey.algorithm)?.hash;
  const input: Omit<SignInput, "keyId"> =
    hash === undefined
      ? { encoding: "eddsa", data }
      : {
          encoding: key.algorithm === "rsa" ? "pkcs1v15" : "ecdsa",
          hash,
          data: digestOf(hash, data, "buffer"),
          preimage: data,
        };
  const signature = Buffer.from(await session.sign({ keyId: key.keyId, ...input }));
  if (verify(hash, data, { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" }, signature))
    return signature;
  throw new HsmError("ERR_INTERNAL", `a signature of ${key.label} is not a valid RRSIG`);
}
