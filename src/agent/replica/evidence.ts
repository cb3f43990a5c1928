/**
 * @module The evidence without which no copy of THSM_KEY is set aside. The damaged server names the entries that it holds.
 * Each peer reads its whole copy again, and signs the digest of those entries with its TLS key.
 */
import { createHash, randomBytes, type X509Certificate } from "node:crypto";
import { HsmError } from "../../errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { AgentBeat } from "../../streams/channels/agent-beats.js";
import { readCertificates, type TlsFiles } from "../../streams/connection/certificates.js";
import { serverOf, signAsServer } from "../../streams/channels/server-signature.js";
import { blockIndexes, readBlock } from "./blocks.js";
import type { Copy } from "./copy.js";

const maxRuns = 64;

export interface Question {
  /** A nonce, the entry up to which the peers must agree, then runs as `first-last`. */
  readonly text: string;
  /** The digest of every readable entry of the asking server. */
  readonly held: string;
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
): Promise<string | undefined> {
  const { asked, whole, isIntact } = await digestsOf(
    folder,
    question,
    Number(question.split(" ")[1]),
  );
  if (!isIntact) return undefined;
  const signature = await signAsServer(signedBytes(question, asked, whole), keyFile);
  const [certificate] = await readCertificates(certFile);
  return [asked, whole, signature, certificate?.toString()].join();
}

/** Returns why the copy must stay, or undefined if the evidence is complete. `cluster` lists only the other servers. */
export function obstacleTo(
  { text, held }: Question,
  peers: readonly Pick<AgentBeat, "server" | "answer">[],
  cluster: Pick<Cluster, "servers">,
  authorities: readonly X509Certificate[],
): string | undefined {
  const wholes = new Map<string, string>();
  for (const { server: name, answer: given = "" } of peers) {
    const [asked = "", whole = "", signature = "", certificate = ""] = given.split(",");
    const [signed, proof] = [signedBytes(text, asked, whole), Buffer.from(signature, "base64")];
    const signer = serverOf({ name, certificate }, signed, proof, cluster, authorities);
    if (signer === undefined) continue;
    if (asked !== held) return `it holds entries that ${name} lacks`;
    wholes.set(signer, whole);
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
