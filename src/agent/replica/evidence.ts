/**
 * @module The evidence without which no copy of a stream is set aside. The damaged server names the entries of THSM_KEY that it holds.
 * Each peer reads its whole copy again, and signs the digest of those entries with its TLS key. It also signs its counters of the large streams.
 */
import { createHash, randomBytes, type X509Certificate } from "node:crypto";
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import { readCertificates, type TlsFiles } from "../../streams/connection/certificates.js";
import { serverOf, signAsServer } from "../../streams/channels/server-signature.js";
import { blockIndexes, readBlock } from "./blocks.js";
import type { Copy } from "./copy.js";
import { countersIn, type Counters } from "./counters.js";

const maxRuns = 64;

export interface Question {
  /** A nonce, the entry up to which the peers must agree, then runs as `first-last`. */
  readonly text: string;
  /** The digest of every readable entry of the asking server. */
  readonly held: string;
  /** What it holds of each large stream that it wants to set aside. */
  readonly counted?: ReadonlyMap<string, Counters>;
}

/** @throws HsmError `ERR_CONFLICT`, and what reading throws: an unreadable file may have events that the peers lack */
export async function ask(
  folder: string,
  { runs }: Pick<Copy, "runs">,
  end: number,
): Promise<Question> {
  if (runs.length > maxRuns)
    throw new HsmError("ERR_CONFLICT", `the copy has more than ${maxRuns} fragments`);
  const text = [randomBytes(16).toString("hex"), end, ...runs.map((run) => run.join("-"))].join(
    " ",
  );
  return { text, held: (await digestsOf(folder, "", Infinity)).whole };
}

/** Undefined unless this copy is intact. @throws what reading throws */
export async function answer(
  folder: string,
  question: string,
  { certFile, keyFile }: Omit<TlsFiles, "caFile">,
  counters: readonly string[] = [],
): Promise<string | undefined> {
  const { asked, whole, isIntact } = await digestsOf(
    folder,
    question,
    Number(question.split(" ")[1]),
  );
  if (!isIntact) return undefined;
  const signature = await signAsServer(signedBytes(question, asked, whole), keyFile);
  const [certificate] = await readCertificates(certFile);
  const lines = counters.join(";");
  const ofLines = await signAsServer(signedBytes(question, "counters", lines, ""), keyFile);
  return [asked, whole, signature, certificate?.toString(), lines, ofLines].join();
}

/** Returns why the copy must stay, or undefined if the evidence is complete. `cluster` lists only the other servers. */
export function obstacleTo(
  { text, held, counted = new Map() }: Question,
  peers: readonly Pick<AgentBeat, "server" | "answer">[],
  cluster: Pick<Cluster, "servers">,
  authorities: readonly X509Certificate[],
): string | undefined {
  const wholes = new Map<string, string>();
  for (const { server: name, answer: given = "" } of peers) {
    const [asked = "", whole = "", signature = "", certificate = "", lines = "", ofLines = ""] =
      given.split(",");
    const signerOf = (signed: Buffer, proof: string): string | undefined =>
      serverOf({ name, certificate }, signed, Buffer.from(proof, "base64"), cluster, authorities);
    const signer = signerOf(signedBytes(text, asked, whole), signature);
    if (signer === undefined) continue;
    if (asked !== held) return `it holds entries that ${name} lacks`;
    if (counted.size > 0 && signerOf(signedBytes(text, "counters", lines, ""), ofLines) !== signer)
      return `${name} has signed no counters, so its agent needs an upgrade`;
    // A gap in both other copies cannot be repaired, and must not prevent the repair of another.
    const gaps: number[] = [];
    for (const [stream, own] of counted) {
      const theirs = countersIn(lines.split(";"), stream);
      if (theirs === undefined)
        return `${name} has no counters of ${stream}: check its monitorPort`;
      if (theirs.last < own.last) return `it holds entries of ${stream} that ${name} lacks`;
      gaps.push(theirs.missing);
    }
    wholes.set(signer, [whole, ...gaps].join());
  }
  if (wholes.size < 2) return "both other servers have yet to confirm that they hold its entries";
  return new Set(wholes.values()).size > 1 ? "the other servers' copies differ" : undefined;
}

function signedBytes(...fields: string[]): Buffer {
  return Buffer.from(["\xffthsm/v1 replica", ...fields].join("\0"), "latin1");
}

async function digestsOf(
  folder: string,
  question: string,
  end: number,
): Promise<{ asked: string; whole: string; isIntact: boolean }> {
  const runs = Array.from(question.matchAll(/ (\d+)-(\d+)/g), (run) => run.slice(1).map(Number));
  const [asked, whole] = [createHash("sha256"), createHash("sha256")];
  let [count, isIntact] = [0, true];
  for (const index of await blockIndexes(folder)) {
    const { entries, fault } = await readBlock(folder, index);
    isIntact &&= fault === undefined;
    for (const { seq, digest } of entries) {
      isIntact &&= seq === ++count;
      if (seq <= end) whole.update(digest);
      if (runs.some(([first = 0, last = 0]) => first <= seq && seq <= last)) asked.update(digest);
    }
  }
  return { asked: asked.digest("hex"), whole: whole.digest("hex"), isIntact };
}
