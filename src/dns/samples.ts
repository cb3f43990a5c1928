/** @module Fetches the apex of zones and a varying sample of their other RRsets, and validates a sampled answer. */
import { randomInt } from "node:crypto";
import { denialsIn } from "./denial.js";
import { absolute, labelsIn, typeNumber, typeOf } from "./names.js";
import type { Observer } from "./observer.js";
import { queryTypes, rcodes, type Answer, type Question, type Reply } from "./query.js";
import type { CheckedRrset, Validator } from "./validator.js";

export interface Sample {
  readonly question: Question;
  readonly reply: Reply;
}

export interface Answers {
  /** To the questions for SOA and DNSKEY. */
  readonly apex: readonly Answer[];
  readonly samples?: readonly Sample[];
}

export interface Wanted {
  readonly zone: string;
  /** Otherwise only the apex is fetched. */
  readonly isSampled: boolean;
  /** A question whose answer was faulty. It is asked again, or the fault would vanish from the next sample. */
  readonly suspect?: Question | undefined;
}

const { ns, soa, txt, ds, dnskey } = queryTypes;
/** `query.ts` knows their canonical forms. */
const sampledTypes = "A CNAME PTR MX TXT AAAA SRV DS TLSA HTTPS"
  .split(" ")
  .flatMap((type) => typeNumber(type) ?? []);
/** The zones share this many random names, but each gets one. */
const namesInAll = 200;
const mostNames = 8;
/** Longer zone names leave no room for a random label. */
const longestZone = 240;
const mostRrsets = 16;

/** First asks for random names, and then for RRsets that the NSEC or NSEC3 records in those answers reveal. */
export async function fetchZones(observer: Observer, zones: readonly Wanted[]): Promise<Answers[]> {
  const count = Math.min(
    mostNames,
    Math.ceil(namesInAll / zones.filter((one) => one.isSampled).length),
  );
  const ask = async (lists: Question[][]): Promise<{ all: Answer[]; samples: Sample[] }[]> => {
    const answers = await observer.ask(lists);
    return lists.map((questions, at) => {
      const all = answers[at] ?? [];
      const samples = questions.flatMap((question, i) => {
        const reply = all[i];
        return reply instanceof Object && question.type !== soa && question.type !== dnskey
          ? { question, reply }
          : [];
      });
      return { all, samples };
    });
  };
  const first = await ask(zones.map((one) => firstQuestions(one, count)));
  const second = await ask(
    zones.map(({ zone }, i) => someOf(revealedBy(zone, first[i]?.samples ?? []), 2 * count - 1)),
  );
  return first.map(({ all, samples }, i) => ({
    apex: all.slice(0, 2),
    samples: samples.concat(second[i]?.samples ?? []),
  }));
}

function firstQuestions({ zone, isSampled, suspect }: Wanted, count: number): Question[] {
  const always = [soa, dnskey]
    .map((type): Question => ({ name: zone, type }))
    .concat(suspect ?? []);
  if (!isSampled) return always;
  always.push({ name: zone, type: ns });
  if (zone.length > longestZone) return always;
  const random = Array.from({ length: count }, () => ({
    name: absolute(
      `${randomInt(36 ** 6)
        .toString(36)
        .padStart(6, "0")}-thsm`,
      zone,
    ),
    type: txt,
  }));
  // NSEC3 reveals no name, so the most common one is tried. Even if it is delegated, this zone answers for its DS RRset.
  return [
    ...always,
    ...someOf([...random, { name: absolute("www", zone), type: ds }], count + Number(count > 1)),
  ];
}

function revealedBy(zone: string, samples: readonly Sample[]): Question[] {
  const found = new Map<string, Question>();
  for (const { question, reply } of samples) {
    for (const denial of isAlias(reply) ? [] : denialsIn(reply.records)) {
      const name = denial.name ?? [zone, question.name].find((one) => denial.matches(one));
      if (name === undefined) continue;
      const isDelegated = name !== zone && denial.has(ns);
      for (const type of isDelegated ? [ds] : sampledTypes.filter((one) => denial.has(one)))
        found.set(`${name} ${type}`, { name, type });
    }
  }
  return [...found.values()];
}

function someOf<T>(all: T[], count: number): T[] {
  return Array.from({ length: Math.min(count, all.length) }).flatMap(() =>
    all.splice(randomInt(all.length), 1),
  );
}

/** The rest of such an answer may come from another zone. */
function isAlias({ records }: Reply): boolean {
  return records.some(({ type }) => type === "CNAME" || type === "DNAME");
}

const unproven: CheckedRrset = {
  fault: "bogus",
  validity: undefined,
  signers: [],
  unverified: [],
  ttlMs: 0,
};

/** The zone's RRsets in an answer. A missing proof of non-existence counts as a bogus RRset. */
export function checkSample(validator: Validator, { question, reply }: Sample): CheckedRrset[] {
  const [{ zone }, { name }, { records, rcode }] = [validator, question, reply];
  // Knot answers so if it finds no NSEC3 record for its proof.
  if (rcode === rcodes.servfail && !isAlias(reply)) return [unproven];
  const isOfChild = records.some(({ owner, type }) => type === "SOA" && owner !== zone);
  if (!reply.isAuthoritative || (isOfChild && !isAlias(reply))) return [];
  const aliasType = records.some(({ type }) => type === "DNAME") ? "DNAME" : "CNAME";
  const own = records.filter(({ type }) => type !== "RRSIG");
  const rrsets = [...new Map(own.map((one) => [`${one.owner} ${one.type}`, one])).values()]
    .slice(0, mostRrsets)
    .flatMap(({ owner, type }) => {
      const checked = validator.check(records, owner, type);
      const needsRrsig = isAlias(reply)
        ? type === aliasType && [name, zone].includes(owner)
        : type !== "NS" || question.type === ns;
      return needsRrsig || checked.fault !== "unsigned" ? checked : [];
    });
  return isAlias(reply) || isProven(zone, question, reply) ? rrsets : [...rrsets, unproven];
}

function isProven(zone: string, question: Question, { rcode, records }: Reply): boolean {
  const [{ name }, denials] = [question, denialsIn(records)];
  const isAnswered = records.some(
    ({ owner, type }) => owner === name && type === typeOf(question.type),
  );
  const matching = denials.find((one) => one.matches(name));
  if (matching && !isAnswered) return rcode === rcodes.noError && !matching.has(question.type);
  // Only directly below the apex is the closest encloser known.
  const { length } = labelsIn(name);
  if (length !== labelsIn(zone).length + 1 || name.startsWith("*.")) return true;
  const own = records.filter(({ owner }) => owner === name);
  const isExpanded = own.some(({ type, data }) => type === "RRSIG" && (data[3] ?? 0) < length);
  if (own.length > 0 && !isExpanded) return true;
  const absent = rcode === rcodes.nxdomain ? [name, absolute("*", zone)] : [name];
  return absent.every((one) => denials.some((denial) => denial.spans(one)));
}
