/**
 * @module Asks a DNS server about many zones, and says what its answers mean. The signers, status and the accounting all look at
 * zones through it, each on its own schedule.
 */
import { serialOf } from "./apex.js";
import { askServer, rcodes } from "./query.js";
import type { Answer, Question, Server, WireRecord } from "./query.js";

/** Why an answer shows nothing of a zone. `unchecked`: this host could not ask. `refused`: the server lacks the zone. */
const lacks = ["no-answer", "unchecked", "servfail", "refused"] as const;
export type Lack = (typeof lacks)[number];

export class Observer {
  #addresses: readonly string[];
  readonly #how: Omit<Server, "address">;
  readonly #endMs: number;

  /** The `addresses` belong to one server. All its questions share `totalMs`. */
  constructor(
    addresses: readonly string[],
    totalMs: number,
    how: Omit<Server, "address"> = { mayBeRemote: true },
  ) {
    this.#addresses = addresses;
    this.#endMs = performance.now() + totalMs;
    this.#how = how;
  }

  /** Takes a list of questions for each zone, and returns the answers in the same lists. It stays with the first address that replies. */
  async ask(lists: readonly (readonly Question[])[]): Promise<Answer[][]> {
    let answers: Answer[] = [];
    for (const address of this.#addresses) {
      const totalMs = this.#endMs - performance.now();
      if (totalMs <= 0) break;
      answers = await askServer({ ...this.#how, address }, lists.flat(), { totalMs });
      if (!answers.some((answer) => answer instanceof Object)) continue;
      this.#addresses = [address];
      break;
    }
    const next = answers.values();
    return lists.map((questions) => questions.map(() => next.next().value));
  }

  /** Asks for these types at the apex of each zone. */
  askApexes(zones: readonly string[], types: readonly number[]): Promise<Answer[][]> {
    return this.ask(zones.map((name) => types.map((type) => ({ name, type }))));
  }
}

/** A resolver may stand for a zone's parent. */
export const asParent = { mayBeRemote: true, isResolver: true } as const;

/** The records at the apex, if the server answers as the zone's own. A parent zone or a resolver at the same address does not. */
export function readApex(zone: string, answer: Answer): WireRecord[] | Lack {
  if (answer === undefined) return "unchecked";
  if (answer === "silent") return "no-answer";
  if (answer.rcode === rcodes.servfail) return "servfail";
  const { isAuthoritative, rcode, records } = answer;
  const own = records.filter(({ owner }) => owner === zone);
  const isOfParent = own.length === 0 && records.some(({ type }) => type === "SOA");
  return !isAuthoritative || rcode !== rcodes.noError || isOfParent ? "refused" : own;
}

/** The same for the answers to the questions for SOA and DNSKEY, which count only together. */
export function readVersion(zone: string, [soa, dnskey]: readonly Answer[]): WireRecord[] | Lack {
  const both = [readApex(zone, soa), readApex(zone, dnskey)];
  const lack = lacks.find((one) => both.includes(one));
  const records = both.filter((one) => typeof one === "object").flat();
  return lack ?? (serialOf(zone, records) === undefined ? "refused" : records);
}
