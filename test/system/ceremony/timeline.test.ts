/**
 * @module Compares the check of a plan with BIND's tools, on random plans. The test lists what resolvers can hold by brute
 * force, signs each combination, and lets dnssec-verify judge the zone and dnssec-cds the delegation.
 */
import { generateKeyPairSync, sign, type KeyObject } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { bundleTypes, cdsDataOf, signedDataOf } from "../../../src/keys/ceremony/bundle.js";
import { expiryOf, keysOf, signersOf } from "../../../src/keys/ceremony/key-file.js";
import type { Block, KeyFile } from "../../../src/keys/ceremony/key-file.js";
import { draftPlan, type KeyRole } from "../../../src/keys/ceremony/plan.js";
import { statementKeyOf, type StatementKey } from "../../../src/keys/ceremony/statement.js";
import { breakOf } from "../../../src/keys/ceremony/timeline.js";
import { dataOf, dsOf, keyTagOf, type Dnskey } from "../../../src/dns/dnskey.js";
import { wireOf } from "../../../src/dns/names.js";
import { Chance } from "../../support/random.js";
import { run, type Outcome } from "../../support/run.js";
import { isSlow } from "../../support/slow.js";

const [zone, start, hour, hours] = ["example.com.", 1_800_000_000, 3600, 16];
const plans = isSlow ? 20_000 : 600;

type Key = Dnskey & StatementKey & { readonly secret: KeyObject };
const byTag = new Map<number, Key>();

function newKey(flags: number, algorithm: number): Key {
  const { privateKey: secret, publicKey } =
    algorithm === 13
      ? generateKeyPairSync("ec", { namedCurve: "P-256" })
      : generateKeyPairSync("ed25519");
  const der = publicKey.export({ format: "der", type: "spki" });
  const dnskey = { flags, algorithm, key: der.subarray(algorithm === 13 ? -64 : -32) };
  if (byTag.has(keyTagOf(dnskey))) return newKey(flags, algorithm);
  const key = { ...dnskey, ...statementKeyOf(zone, dnskey), secret };
  byTag.set(key.tag, key);
  return key;
}

const [oldKsk, nextKsk, edKsk] = [newKey(257, 13), newKey(257, 13), newKey(257, 15)];
const [oldZsk, nextZsk, edZsk] = [newKey(256, 13), newKey(256, 13), newKey(256, 15)];

/** A KSK or algorithm rollover and a ZSK rollover, whose steps may be too close, or in the wrong order. */
function randomPlan(chance: Chance): KeyFile {
  const at = (count: number): number => start + count * hour;
  const near = (time: number): number => time + (chance.once(6) ? chance.pick([-hour, hour]) : 0);
  const wait = (): number => hour * chance.pick([-1, 0, 1, 2, 2, 3, 3, 3]);
  const role = (key: Key, from = -Infinity, until = Infinity): KeyRole => ({ key, from, until });
  const isNewAlgorithm = chance.once(2);
  const ksk = isNewAlgorithm ? edKsk : nextKsk;
  const signs = at(2 + chance.below(3));
  const asked = signs + wait();
  const withdrawn = asked + hour * chance.below(2);
  const leaves = chance.once(4) ? Infinity : withdrawn + wait();
  const published = at(2 + chance.below(8));
  const oldEnd = isNewAlgorithm ? near(leaves) : Infinity;
  const zsks = [
    role(oldZsk, -Infinity, Math.min(oldEnd, published + wait())),
    role(nextZsk, published, oldEnd),
    ...(isNewAlgorithm ? [role(edZsk, near(signs))] : []),
  ];
  // A shorter TTL does not affect the RRsets that are already cached.
  const [ttl, laterTtl, change] = [1 + chance.below(3), 1 + chance.below(2), chance.below(hours)];
  const blocks = Array.from({ length: hours }, (_, i) => ({
    time: at(i),
    ttl: hour * (i < change ? ttl : laterTtl),
    records: zsks
      .filter(({ from, until }) => from <= at(i) && at(i) < until)
      .map(({ key }) => ({ type: bundleTypes.DNSKEY, data: dataOf(key) })),
    rrsigs: [],
  }));
  return draftPlan(
    { zone, format: "knot", blocks },
    {
      publish: chance.once(4) ? [role(ksk, signs - wait())] : [],
      sign: [role(oldKsk, -Infinity, leaves), role(ksk, signs)],
      cds: [role(oldKsk, -Infinity, withdrawn), role(ksk, asked)],
      every: hour,
      validity: hour * chance.pick([3, 4, 9, 9, 9]),
    },
  );
}

type Bundle = Record<"keys" | "signers" | "cds", Key[]> & Record<"time" | "ttl" | "expiry", number>;

function bundleOf(block: Block): Bundle {
  const [keys, signers, cds] = [
    keysOf(zone, block),
    signersOf(zone, block),
    keysOf(zone, block, bundleTypes.CDNSKEY),
  ].map((all) => all.map(({ tag }) => byTag.get(tag)!));
  return { ...block, keys: keys!, signers: signers!, cds: cds!, expiry: expiryOf(block) };
}

/** An RRset at the apex with its RRSIGs, in the syntax of RFC 3597. */
function signed(type: number, rdata: Buffer[], signers: Key[], isExpired = false): string {
  const now = Math.floor(Date.now() / 1000);
  const period = { inception: now - 2 * hour, expiration: now + (isExpired ? -hour : hour) };
  const line = (of: number, data: Buffer): string =>
    `${zone} 60 IN TYPE${of} \\# ${data.length} ${data.toString("hex")}\n`;
  const rrsigs = signers.map((key) => {
    const dataFor = (records: Buffer[]): Buffer =>
      signedDataOf({ zone, key }, { ...period, ttl: 60 }, type, records);
    const signer = { key: key.secret, dsaEncoding: "ieee-p1363" } as const;
    const signature = sign(key.algorithm === 13 ? "sha256" : null, dataFor(rdata), signer);
    return line(46, Buffer.concat([dataFor([]), signature]));
  });
  return [...rdata.map((data) => line(type, data)), ...rrsigs].join("");
}

describe("a key ceremony's planned sequence of key sets", function () {
  this.timeout(600_000);
  let dir: string;
  const verdicts = new Map<string, boolean>();
  before(async () => void (dir = await mkdtemp(join(tmpdir(), "thsm-timeline-"))));
  after(() => rm(dir, { recursive: true }));

  /** Runs a tool once for each combination of keys. */
  async function judge(name: unknown[], ask: () => Promise<Outcome>): Promise<boolean> {
    const id = JSON.stringify(name, (_, value) => value?.tag ?? value);
    if (!verdicts.has(id)) {
      const { code, text } = await ask();
      // dnssec-verify only reports an algorithm that signs nothing, but RFC 4035 §2.2 forbids it.
      verdicts.set(id, code === 0 && !text.includes("KSKs: 0 active"));
    }
    return verdicts.get(id)!;
  }

  /** Whether fresh zone data and a cached DNSKEY RRset make a completely signed zone. */
  function isZone(cached: Bundle, served: Bundle, now: number): Promise<boolean> {
    const [{ keys, signers }, published] = [cached, served.keys];
    // RFC 6781 §4.1.4: a name server keeps signing with an algorithm that it has just withdrawn.
    const withdrawn = keys.filter((key) => published.every((o) => o.algorithm !== key.algorithm));
    const zsks = [...published, ...withdrawn].filter(({ flags }) => flags === 256);
    const isExpired = cached.expiry < now;
    return judge(["zone", keys, signers, zsks, isExpired], async () => {
      const name = wireOf("ns.example.net.");
      // The types NS, SOA, RRSIG, NSEC and DNSKEY.
      const nsec = Buffer.concat([wireOf(zone), Buffer.from("000722000000000380", "hex")]);
      await writeFile(join(dir, "zone"), [
        signed(6, [Buffer.concat([name, name, Buffer.alloc(20, 1)])], zsks),
        signed(2, [name], zsks),
        signed(47, [nsec], zsks),
        signed(bundleTypes.DNSKEY, keys.map(dataOf), signers, isExpired),
      ]);
      return await run("dnssec-verify", ["-o", zone, join(dir, "zone")]);
    });
  }

  /** Whether a parent could safely publish the DS records of `parent` for a cached DNSKEY RRset. */
  function isDelegation({ cds: ds }: Bundle, { keys, signers }: Bundle): Promise<boolean> {
    return judge(["delegation", keys, signers, ds], async () => {
      const [child, trusted] = [join(dir, "child"), join(dir, "ds")];
      await writeFile(child, [
        signed(bundleTypes.DNSKEY, keys.map(dataOf), signers),
        signed(bundleTypes.CDS, ds.map(cdsDataOf), signers),
      ]);
      await writeFile(trusted, signers.map((key) => `${dsOf(zone, key)}\n`).join(""));
      return await run("dnssec-cds", [
        "-s",
        "-86400",
        "-T",
        "60",
        "-f",
        child,
        "-d",
        trusted,
        zone,
      ]);
    });
  }

  /** Looks in the middle of each hour, at what resolvers may have fetched in any quarter of an hour before. */
  async function alwaysValidates(plan: KeyFile): Promise<boolean> {
    const blocks = plan.blocks.map(bundleOf);
    const servedAt = (time: number): Bundle => blocks.findLast((one) => one.time <= time)!;
    for (let now = start + hour / 2; now < start + (hours + 1) * hour; now += hour) {
      const cached = new Set<Bundle>();
      // The plan ends when its last key set begins.
      for (let time = start; time <= Math.min(now, blocks.at(-1)!.time); time += hour / 4)
        if (now < time + servedAt(time).ttl) cached.add(servedAt(time));
      for (const rrset of cached) {
        if (!(await isZone(rrset, servedAt(now), now))) return false;
        for (const parent of cached) if (!(await isDelegation(parent, rrset))) return false;
      }
    }
    return true;
  }

  it("is refused if and only if dnssec-verify or dnssec-cds rejects a combination of records that a resolver could have cached", async () => {
    const chance = new Chance("timeline");
    const reasons = new Set<string | undefined>();
    for (let i = 0; i < plans; i++) {
      const plan = randomPlan(chance);
      const fault = breakOf(plan);
      expect(await alwaysValidates(plan), `plan ${i}: ${fault}`).to.equal(fault === undefined);
      reasons.add(fault?.replace(/^.*?Z /, "").replaceAll(/\b(\d+|ED25519|ECDSA\w+)\b/g, "X"));
    }
    expect(reasons).to.include(undefined);
    expect(reasons.size, [...reasons].join("\n")).to.be.at.least(8);
  });
});
