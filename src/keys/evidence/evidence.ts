/**
 * @module Decides what signed messages prove against a node, given only cluster.toml. It uses the same checks
 * as an audit. A proof about shares also needs the key's proposal and the accused node's acceptance of it.
 */
import { HsmError } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import type { Attempt, ThresholdKey } from "../../scheme/index.js";
import type { SignedMessage } from "../../streams/wire/envelope.js";
import { toleratedCompromises } from "../group-key.js";
import type { KeyRecord } from "../key-record.js";
import { readKeyEvent } from "../../streams/wire/open.js";
import type { SignRequest } from "../../streams/wire/requests.js";
import type { ShareMessage } from "../../streams/wire/shares.js";
import { streamNames } from "../../streams/wire/subjects.js";
import { omitUndefined } from "../../base/util/defined-fields.js";
import {
  Exhibits,
  invalidEvidence,
  type BoundAnswer,
  type NodeLink,
  type ExaminedMessage,
} from "./exhibits.js";
import { judge } from "./recombine.js";
import { judgeRoundMessages } from "./round-messages.js";
import { jobOfInput, sameTerms, type PartyShares, type SigningJob } from "./signing-job.js";

/** The kinds of provable misbehaviour. */
export type Guilt =
  | "wrong-share"
  /** A share proof is invalid, or a required one is missing. */
  | "wrong-proof"
  /** The number of shares differs from the number of inputs. */
  | "wrong-terms"
  /** Shares are based on a round message that its sender did not sign. */
  | "false-words"
  /** Equivocation: conflicting round messages for one request. */
  | "two-words"
  /** Two messages have the same chain number. */
  | "chain-fork"
  /** A message does not link to its predecessor. */
  | "chain-broken";

export interface Weighed {
  readonly node: string;
  /** Undefined when the messages prove nothing against the node. */
  readonly guilt: Guilt | undefined;
  /** One sentence for a person: what is proven, or why nothing is. */
  readonly text: string;
  /** Hashes of the node's messages that prove it. If nothing is proven, the hashes of all its messages. */
  readonly shown: readonly string[];
  /** Set if the proof holds only while at most this many nodes are hostile. See `limitOfProof`. */
  readonly maxHostile?: number;
  readonly key: string | undefined;
  /** The messages that were examined, in order. */
  readonly messages: readonly ExaminedMessage[];
}

type ProvenFault = Pick<Weighed, "text" | "shown" | "maxHostile"> & { readonly guilt: Guilt };

/**
 * A proof by other nodes' shares assumes that no more nodes are hostile than the key tolerates. An ECDSA key tolerates
 * fewer than the RSA and Ed25519 keys of the same nodes, and a coalition that these tolerate can forge such a proof.
 * Returns the key's limit in that case, with a clause that states it.
 */
export function limitOfProof(
  key: ThresholdKey,
): { maxHostile: number; unless: string } | undefined {
  const maxHostile = toleratedCompromises(key);
  if (maxHostile >= Math.floor(key.parties / 2)) return undefined;
  return { maxHostile, unless: `, unless at least ${maxHostile + 1} other nodes collude` };
}

/** Decides what the messages prove against a node. Invalid messages prove nothing, and cause no exception. */
export function weigh(cluster: Cluster, node: string, messages: readonly SignedMessage[]): Weighed {
  let exhibits: Exhibits | undefined;
  try {
    exhibits = new Exhibits(cluster, node, messages);
    const verdict = chainVerdict(exhibits.links, node) ?? shareVerdict(cluster, exhibits, node);
    const [key] = messages.flatMap((one) => (one.stream === streamNames.keys ? keyOf(one) : []));
    const nothing = {
      guilt: undefined,
      text: `the messages prove nothing against node ${node}`,
      shown: exhibits.links.map(({ hash }) => hash),
    };
    return { node, key, messages: exhibits.examined, ...(verdict ?? nothing) };
  } catch (error) {
    if (!(error instanceof HsmError)) throw error;
    const text = `the messages prove nothing against node ${node}: ${error.message}`;
    return {
      node,
      guilt: undefined,
      text,
      shown: [],
      key: undefined,
      messages: exhibits?.examined ?? [],
    };
  }
}

/** A node numbers, links and signs its messages, so they alone prove a fork or a broken link. */
export function chainVerdict(links: readonly NodeLink[], node: string): ProvenFault | undefined {
  const byNumber = new Map<number, NodeLink>();
  for (const link of links) {
    const other = byNumber.get(link.n);
    if (other !== undefined && other.hash !== link.hash) {
      const shown = [other.hash, link.hash];
      return {
        guilt: "chain-fork",
        text: `node ${node} signed two different messages with the chain number ${link.n}`,
        shown,
      };
    }
    byNumber.set(link.n, link);
  }
  for (const link of byNumber.values()) {
    const before = byNumber.get(link.n - 1);
    if (before !== undefined && before.hash !== link.prev) {
      const shown = [before.hash, link.hash];
      return {
        guilt: "chain-broken",
        text: `node ${node} broke its hash chain: message ${link.n} does not link to message ${link.n - 1}`,
        shown,
      };
    }
  }
  return undefined;
}

function shareVerdict(cluster: Cluster, exhibits: Exhibits, node: string): ProvenFault | undefined {
  const { record, key } = exhibits.key(node);
  const answers = exhibits.answers(record);
  const [first] = answers;
  if (first === undefined) return undefined;
  if (!answers.every(({ request }) => sameTerms(first.request, request))) {
    throw invalidEvidence("the requests do not ask for the same signatures");
  }
  const own = answers.filter(({ body }) => body.node === node);
  for (const answer of own) {
    const plain = singleAnswerVerdict(answer, node, record, key);
    if (plain !== undefined) return plain;
  }
  const two = own.find(
    ({ body }) =>
      (key.mixesAttempts || body.request === own[0]?.body.request) &&
      body.shares?.join() !== own[0]?.body.shares?.join(),
  );
  if (two !== undefined && own[0] !== undefined) {
    const text = `node ${node} sent two different shares for the same inputs`;
    return { guilt: "wrong-share", text, shown: [own[0].hash, two.hash] };
  }
  if (key.wordsOf !== undefined) return roundVerdict(cluster, answers, node, record, key);
  return arithmeticVerdict(answers, own, node, key);
}

/** Checks the round messages in the answers. The caller has already checked each share against them. */
function roundVerdict(
  cluster: Cluster,
  answers: readonly BoundAnswer[],
  node: string,
  { dealing }: KeyRecord,
  key: ThresholdKey,
): ProvenFault | undefined {
  for (const asked of new Set(answers.map(({ body }) => body.request))) {
    const together = answers.filter(({ body }) => body.request === asked);
    const roundAnswers = together.map((one) => ({
      ...withoutProofs(one),
      hash: one.hash,
      heard: one.body.heard,
    }));
    const found = judgeRoundMessages(cluster, key, dealing.parties, roundAnswers).find(
      (one) => one.isProven && one.node === node,
    );
    if (found === undefined) continue;
    const { guilt, text, shown } = found;
    return { guilt, text: `node ${node} ${text}: request ${together[0]?.body.rid}`, shown };
  }
  return undefined;
}

/** Finds faults that show in a single answer, without verifying share proofs. */
function singleAnswerVerdict(
  { body, request, hash }: BoundAnswer,
  node: string,
  { proposal }: KeyRecord,
  key: ThresholdKey,
): ProvenFault | undefined {
  const shown = [hash];
  const about = `node ${node} answered request ${request.rid} of client ${request.client}`;
  const { shares = [], proofs, party } = body;
  const wanted = request.inputs.length;
  if (shares.length !== wanted) {
    return {
      guilt: "wrong-terms",
      text: `${about} with ${shares.length} shares for ${wanted} inputs`,
      shown,
    };
  }
  const isDue =
    key.verifyProof !== undefined && (body.kind === "explanation" || proposal.proofs === "always");
  if (isDue && proofs?.length !== wanted) {
    return { guilt: "wrong-proof", text: `${about} without the required share proofs`, shown };
  }
  const attempt = attemptOf(request, body);
  const job = { key, terms: request, answers: [{ party, shares, attempt }], recombine: true };
  for (const index of request.inputs.keys()) {
    if (!judge(jobOfInput(job, index)).culprits.includes(party)) continue;
    const text = `${about} with a malformed share for input ${index + 1}`;
    return { guilt: "wrong-share", text, shown };
  }
  return undefined;
}

function arithmeticVerdict(
  answers: readonly BoundAnswer[],
  own: readonly BoundAnswer[],
  node: string,
  key: ThresholdKey,
): ProvenFault | undefined {
  const [mine] = own;
  if (mine === undefined) return undefined;
  const { request, body, hash } = mine;
  const { party } = body;
  const base = { key, terms: request, recombine: true } as const;
  const bare = answers.map(withoutProofs);
  const indices = [...request.inputs.keys()];
  const about = `node ${node} answered request ${request.rid} of client ${request.client}`;
  let suspectInput: number | undefined;
  for (const index of indices) {
    const { culprits, suspects } = judge(jobOfInput({ ...base, answers: bare }, index));
    if (culprits.includes(party)) {
      const { maxHostile, unless = "" } = limitOfProof(key) ?? {};
      return {
        guilt: "wrong-share",
        text: `${about} with an invalid share for input ${index + 1}, as the other nodes' shares prove${unless}`,
        shown: [hash],
        ...omitUndefined({ maxHostile }),
      };
    }
    if (suspects.includes(party)) suspectInput ??= index;
  }
  // A proof costs forty times as much to verify, so verify only those that decide the outcome.
  const proven = own.find(({ body: { proofs } }) => proofs !== undefined);
  if (proven !== undefined) {
    const answer = withProofs(proven);
    for (const index of suspectInput === undefined ? indices : [suspectInput]) {
      const job = jobOfInput({ ...base, answers: [answer] }, index);
      if (!judge(job).wrongProofs.includes(party)) continue;
      return {
        guilt: "wrong-proof",
        text: `${about} with an invalid share proof for input ${index + 1}`,
        shown: [proven.hash],
      };
    }
    return undefined;
  }
  // An attacker who knows the primes can make an honest share look wrong, but not if others have valid proofs.
  if (suspectInput === undefined || key.provesByOthers === false) return undefined;
  const others = provenOthers(answers, party, { ...base, answers: [] }, suspectInput);
  if (others.length < key.threshold) return undefined;
  const last = bare.filter((one) => one.party === party).slice(0, 1);
  const together = judge(jobOfInput({ ...base, answers: [...others, ...last] }, suspectInput));
  if (![...together.culprits, ...together.suspects].includes(party)) return undefined;
  return {
    guilt: "wrong-share",
    text: `${about} with an invalid share for input ${suspectInput + 1}, as the share proofs of ${others.length} other nodes show`,
    shown: [hash],
  };
}

/** Up to k other parties whose shares for an input have valid proofs. */
function provenOthers(
  answers: readonly BoundAnswer[],
  party: number,
  base: SigningJob,
  index: number,
): PartyShares[] {
  const found = new Map<number, PartyShares>();
  for (const answer of answers) {
    const { party: of, proofs } = answer.body;
    if (of === party || proofs === undefined || found.has(of)) continue;
    if (found.size === base.key.threshold) break;
    const { culprits, wrongProofs } = judge(
      jobOfInput({ ...base, answers: [withProofs(answer)] }, index),
    );
    if (culprits.length === 0 && wrongProofs.length === 0) found.set(of, withoutProofs(answer));
  }
  return [...found.values()];
}

function withProofs(answer: BoundAnswer): PartyShares {
  return { ...withoutProofs(answer), proofs: answer.body.proofs ?? [] };
}

function withoutProofs({ body, request }: BoundAnswer): PartyShares {
  const { party, shares = [] } = body;
  return { party, shares, attempt: attemptOf(request, body) };
}

function attemptOf({ parties }: SignRequest, { request }: ShareMessage): Attempt {
  return { request, parties };
}

function keyOf(message: SignedMessage): string {
  const { key = "" } = readKeyEvent(message) ?? {};
  return key;
}
