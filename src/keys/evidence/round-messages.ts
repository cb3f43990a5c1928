/**
 * @module Checks the round messages that nodes exchanged before signing. An answer carries the round messages
 * that it is based on, with their senders' signatures. This exposes equivocation and fabricated round
 * messages.
 */
import { HsmError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import type { Cluster } from "../../identity/cluster.js";
import type { ThresholdKey } from "../../scheme/index.js";
import { verifyReceipt } from "../../streams/wire/rounds.js";
import { bytesOf, type PartyShares } from "./signing-job.js";
import { ascending } from "../../base/util/threshold.js";

/** An answer to a request that needed a round between the nodes. */
export interface RoundAnswer extends PartyShares {
  /** Hash of the answer's message. */
  readonly hash: string;
  /** One receipt for each party that was asked, in ascending party order. */
  readonly heard?: readonly string[] | undefined;
}

export interface RoundVerdict {
  readonly party: number;
  readonly node: string;
  readonly guilt: "false-words" | "two-words";
  /** False if a restart can explain it: the node may have forgotten its first round message. */
  readonly isProven: boolean;
  readonly text: string;
  /** Hashes of the answers that show it. */
  readonly shown: readonly string[];
}

interface RoundMessage {
  readonly boot: string;
  readonly words: string;
  readonly shown: string;
}

/**
 * Finds misbehaviour in the round messages of the answers to one request. `nodes` lists the nodes in party
 * order.
 */
export function judgeRoundMessages(
  cluster: Cluster,
  key: ThresholdKey,
  nodes: readonly string[],
  answers: readonly RoundAnswer[],
): RoundVerdict[] {
  if (key.wordsOf === undefined) return [];
  const verdicts: RoundVerdict[] = [];
  const messages = new Map<number, RoundMessage[]>();
  for (const answer of answers) {
    const { party, attempt, hash, heard = [] } = answer;
    const { request } = attempt;
    const asked = ascending(attempt.parties);
    for (const [at, words] of (roundMessagesIn(key, answer) ?? []).entries()) {
      const [by = 0, receipt = ""] = [asked[at], heard[at]];
      const node = nodes[by - 1] ?? "";
      const boot = verifyReceipt(cluster, { node, request, words: [...words] }, receipt);
      if (boot !== undefined) {
        messages.getOrInsert(by, []).push({ boot, words: words.join(), shown: hash });
        continue;
      }
      const text = `based its shares on round messages that node ${node} did not sign`;
      const sender = { party, node: nodes[party - 1] ?? "" };
      verdicts.push({ ...sender, guilt: "false-words", isProven: true, text, shown: [hash] });
    }
  }
  for (const [party, all] of messages) {
    const found = contradiction(all);
    if (found !== undefined) verdicts.push({ party, node: nodes[party - 1] ?? "", ...found });
  }
  return verdicts;
}

/** Finds two conflicting round messages of one party, preferring two from the same process. */
function contradiction(
  messages: readonly RoundMessage[],
): Omit<RoundVerdict, "party" | "node"> | undefined {
  const pairs = messages.flatMap((one) =>
    messages.flatMap((other) => (one.words === other.words ? [] : [[one, other] as const])),
  );
  const proof = pairs.find(([one, other]) => one.boot === other.boot);
  const [one, other] = proof ?? pairs[0] ?? [];
  if (one === undefined || other === undefined) return undefined;
  return {
    guilt: "two-words",
    isProven: proof !== undefined,
    text:
      proof === undefined
        ? "sent conflicting round messages for one request from two processes, which a restart can explain"
        : "sent conflicting round messages for one request",
    shown: [one.shown, other.shown],
  };
}

/** Each asked party's round messages, one per input. Undefined if a share is malformed. */
function roundMessagesIn(
  key: ThresholdKey,
  { party, shares, attempt }: PartyShares,
): (readonly string[])[] | undefined {
  try {
    const inputs = shares.map((text) => {
      const share = key.parseShare(party, bytesOf(text) ?? new Uint8Array(), attempt);
      return key.wordsOf?.(share).map(toBase64url) ?? [];
    });
    return attempt.parties.map((_, at) => inputs.map((words) => words[at] ?? ""));
  } catch (error) {
    if (error instanceof HsmError) return undefined;
    throw error;
  }
}
