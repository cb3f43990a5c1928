/** @module Signing while two of five nodes say whatever they like, whenever they like. */
import { expect } from "chai";
import { fromBase64url, toBase64url } from "../../src/base/util/encoding.js";
import { dealFrostKey } from "../../src/scheme/frost/frost.js";
import { subsets, type Dealt } from "../../src/scheme/index.js";
import { prss } from "../support/ecdsa.js";
import { asDealt } from "../../src/scheme/rsa/shoup.js";
import { testKey } from "../support/keys.js";
import { Chance, seed } from "../support/random.js";
import { replacements } from "../support/replace.js";
import { isSlow } from "../support/slow.js";
import { VirtualClock } from "../support/virtual-clock.js";
import {
  nodeNames,
  SimulatedNodes,
  type Body,
  type Hostility,
  type Plan,
} from "./simulated-nodes.js";

const dealers = {
  RSA: () => Promise.resolve(asDealt(testKey(1024, 5, 3))),
  Ed25519: () => Promise.resolve(dealFrostKey(5, 3)),
  "P-256": async () => (await prss.prepare(0, () => undefined))(5, 3),
} satisfies Record<string, () => Promise<Dealt>>;

/** f for RSA, and f(n-k+1) for Ed25519, plus the attempt that succeeds. */
const mostAttempts = { RSA: 3, Ed25519: 7 };

const refusal = (honest: Body, missing: number[]): Body => {
  const { shares: _, ...head } = honest;
  return { ...head, kind: "refusal", code: "ERR_ROUND_FAILED", missing };
};
const spoiled = (honest: Body): Body => ({
  ...honest,
  shares: (honest.shares ?? []).map((share) => {
    const bytes = fromBase64url(share, "share");
    return toBase64url(bytes.map((byte, i) => (i === 40 ? byte ^ 1 : byte)));
  }),
});

/** Chooses its words, its timing and every field of up to three answers at random. */
function arbitrary(chance: Chance): Hostility {
  const time = (): number => chance.pick([0, 0, 200, 700, 1900, 4900]);
  const text = (old: string): string =>
    toBase64url(chance.mutated(Buffer.from(fromBase64url(old, "text"))).subarray(0, 190)) || "AA";
  const parties = (): number[] => chance.shuffled([1, 2, 3, 4, 5, 31]).slice(chance.below(6));
  const codes = ["ROUND_FAILED", "ROUND_FAILED", "EXPIRED", "KEY_NOT_ACTIVE", "RATE_LIMITED", "X"];
  const forged = (honest: Body): Body => {
    const { shares = ["AA"], heard = [] } = honest;
    const base = chance.once(2)
      ? refusal(honest, parties())
      : { ...honest, kind: "shares", shares };
    const changes: Record<Exclude<keyof Body, "version" | "node">, () => unknown> = {
      kind: () => chance.pick(["shares", "explanation", "refusal"]),
      shares: () => chance.pick([shares.map(text), [...shares, ...shares], spoiled(honest).shares]),
      heard: () => chance.shuffled(heard),
      proofs: () => shares.map(text),
      code: () => `ERR_${chance.pick(codes)}`,
      reason: () => "",
      missing: parties,
      party: () => 1 + chance.below(6),
      client: () => "bob",
      session: () => "t".repeat(22),
      rid: () => "r".repeat(22),
      key: () => "f".repeat(32),
      epoch: () => 1,
      request: () => "0".repeat(64),
      reqSeq: () => chance.below(9),
      time: () => "9999-99-99T00:00:00.000Z",
      n: () => chance.below(9),
      prev: () => "0".repeat(64),
    };
    const chosen = Object.entries(changes).filter(() => chance.once(10));
    return Object.assign(base, ...chosen.map(([name, value]) => ({ [name]: value() })));
  };
  return () => ({
    wordsAfterMs: () => (chance.once(4) ? Infinity : time()),
    words: (_, honest) => {
      const swapped = honest.map((word) => {
        const bytes = fromBase64url(word, "word");
        return toBase64url(Buffer.concat([bytes.subarray(32), bytes.subarray(0, 32)]));
      });
      return chance.once(3) ? chance.pick([swapped, honest.map(text), ["AA", "AA"]]) : honest;
    },
    ...(chance.once(2) ? { answerAfterMs: time() } : {}),
    answers: (honest) => Array.from({ length: chance.below(4) }, () => forged(honest)),
  });
}

describe("hostile nodes among five", function () {
  this.timeout(120_000);
  const clock = new VirtualClock();
  const replace = replacements();
  let nodes: SimulatedNodes;

  async function start(kind: keyof typeof dealers): Promise<void> {
    const dealt = await dealers[kind]();
    clock.uninstall();
    clock.install();
    // The client breaks ties at random. That decides whether the same honest node happens to be in every dispute.
    let state = 1;
    replace.value(Math, "random", () => (state = (state * 48_271) % 0x7fff_ffff) / 0x7fff_ffff);
    nodes = await SimulatedNodes.create(dealt);
  }
  /** The number of attempts that a signature takes. */
  const sign = async (timeoutMs?: number): Promise<number> =>
    (await clock.run(nodes.sign(timeoutMs))).requests.length;
  /** Makes the client ask these nodes first, as it does if they are the fastest. */
  const prefer = (preferred: readonly string[]): void => {
    for (const node of nodeNames) if (!preferred.includes(node)) nodes.health.overdue(node, 9000);
  };
  const reported = (): string[] =>
    [...new Set(nodes.charges.map(({ node, code }) => `${node} ${code}`))].toSorted();

  /** Signs at intervals in which the client forgets its disputes, until it has reported so many nodes. */
  async function signUntilReported(count: number, preferred: readonly string[]): Promise<void> {
    for (let i = 0; i < 60 && reported().length < count; i++) {
      prefer(preferred);
      await sign();
      await clock.advance(31_000);
    }
  }

  it("need announce nothing before they sign an empty message", async () => {
    await start("Ed25519");
    const { requests } = await clock.run(nodes.sign(undefined, new Uint8Array()));
    expect(requests).to.have.lengthOf(1);
    expect(reported()).to.deep.equal([]);
  });

  for (const kind of ["RSA", "Ed25519"] as const) {
    it(`cannot make a ${kind} signature fail, whichever two nodes are hostile and whatever they send`, async () => {
      for (const pair of subsets(nodeNames, 2)) {
        await start(kind);
        const what = `${pair.join(" and ")}, THSM_SEED=${seed}`;
        for (const node of pair)
          nodes.hostile.set(node, arbitrary(new Chance(`${node} of ${what}`)));
        const named = new Set<string>();
        const disputes: (readonly string[])[] = [];
        for (let i = 0; i < (isSlow ? 200 : 8) || (named.size < 2 && i < 200); i++) {
          prefer(pair);
          const { requests, run } = await clock.run(nodes.sign());
          expect(requests.length, what).to.be.at.most(mostAttempts[kind]);
          for (const { party } of run.incident?.accused ?? []) named.add(`n${party}`);
          // A dispute between two nodes is reported of both.
          for (const { node, code } of nodes.charges) if (code !== "disputed") named.add(node);
          disputes.push(...nodes.health.disputes.recent);
          if (i % 2 === 1) await clock.advance(31_000);
        }
        expect([...named], what).to.have.members(pair);
        for (const dispute of disputes) {
          expect(
            dispute.some((node) => pair.includes(node)),
            what,
          ).to.equal(true);
        }
      }
    });

    it(`are reported when they refuse each ${kind} request and accuse all others`, async () => {
      await start(kind);
      const pair = ["n2", "n4"];
      const answers: Plan["answers"] = (honest) => [refusal(honest, [1, 2, 3, 4, 5])];
      for (const node of pair) nodes.hostile.set(node, () => ({ answers }));
      await signUntilReported(2, pair);
      expect(reported()).to.deep.equal(["n2 refuses", "n4 refuses"]);
    });

    it(`cannot fail ${kind} signatures by inflating the adaptive timeout and then using all of it`, async () => {
      for (const timeoutMs of [25_000, 9000]) {
        await start(kind);
        const pair = ["n1", "n2"];
        // Slow but right answers raise the patience of the client and of the other nodes.
        for (const delayMs of [600, 1700]) {
          const plan =
            kind === "RSA" ? { answerAfterMs: delayMs } : { wordsAfterMs: () => delayMs };
          for (const node of nodeNames) nodes.hostile.set(node, () => plan);
          for (let i = 0; i < 8; i++) await sign();
        }
        expect(nodes.health.responseTimeoutMs).to.equal(5000);
        nodes.hostile.clear();
        // Each accuses one peer, which reveals least, and keeps that peer waiting.
        const stall: Hostility = (node, { parties, expires }) => {
          const victim = parties.findLast((party) => `n${party}` !== node) ?? 0;
          const lastMs = Math.min(5000, (Date.parse(expires) - Date.now()) / 4) - 30;
          return {
            wordsAfterMs: (peer) => (peer === `n${victim}` ? Infinity : lastMs),
            answerAfterMs: kind === "RSA" ? 4950 : lastMs,
            answers: (honest) => [refusal(honest, [victim])],
          };
        };
        for (const node of pair) nodes.hostile.set(node, stall);
        await clock.advance(31_000);
        prefer(pair);
        expect(await sign(timeoutMs)).to.be.within(2, mostAttempts[kind]);
      }
    });

    it(`cannot fail a call for an ${kind} signature that has an hour's timeout, and neither can a long outage`, async () => {
      await start(kind);
      expect(await sign(3_600_000)).to.equal(1);
      nodes.outageUntilMs = Date.now() + 250_000;
      expect(await sign(3_600_000)).to.be.within(3, 9);
      expect(reported()).to.deep.equal([]);
    });
  }

  it("cause ERR_QUORUM_NOT_REACHED by stalling every round, unless NATS also stops acknowledging requests", async () => {
    const failure = async (timeoutMs: number, acknowledged: number): Promise<unknown> => {
      await start("Ed25519");
      for (const node of nodeNames)
        nodes.hostile.set(node, () => ({ wordsAfterMs: () => Infinity }));
      nodes.acknowledgementMs = ({ attempt }) => (attempt <= acknowledged ? 300 : 60_000);
      return await sign(timeoutMs).catch((error: unknown) => error);
    };
    for (let timeoutMs = 3010; timeoutMs < 4100; timeoutMs += 200) {
      expect(await failure(timeoutMs, Infinity), `${timeoutMs} ms`).to.include({
        code: "ERR_QUORUM_NOT_REACHED",
      });
    }
    expect(await failure(4010, 1)).to.include({ code: "ERR_BROKER_UNREACHABLE" });
  });

  it("cannot inflate the adaptive timeout by refusing slowly", async () => {
    await start("RSA");
    for (let i = 0; i < 8; i++) await sign();
    nodes.hostile.set("n1", () => ({ answerAfterMs: 240, answers: (one) => [refusal(one, [])] }));
    for (let i = 0; i < 8; i++) {
      prefer(["n1"]);
      expect(await sign()).to.equal(2);
    }
    expect(nodes.health.responseTimeoutMs).to.equal(250);
  });

  it("are ranked last together with a node that they accuse, and their accusations of nodes outside the attempt are ignored", async () => {
    await start("Ed25519");
    nodes.hostile.set("n1", () => ({ answers: (honest) => [refusal(honest, [2, 4, 5])] }));
    prefer(["n1", "n2", "n3"]);
    expect(await sign()).to.equal(2);
    expect(nodes.health.disputes.recent).to.deep.equal([["n1", "n2"]]);
    expect(nodes.health.rank(nodeNames).slice(3)).to.have.members(["n1", "n2"]);
    await clock.advance(30_000);
    expect(nodes.health.disputes.recent).to.deep.equal([]);
  });

  it("are reported together with the accused if they always accuse the same node", async () => {
    await start("Ed25519");
    nodes.hostile.set("n1", () => ({ answers: (honest) => [refusal(honest, [2])] }));
    await signUntilReported(2, ["n1", "n2", "n3"]);
    expect(reported()).to.deep.equal(["n1 disputed", "n2 disputed"]);
    expect(nodes.health.isInTime("n2")).to.equal(false);
    nodes.hostile.clear();
    prefer(["n1", "n2", "n3"]);
    await sign();
    expect(nodes.health.isInTime("n2"), "after they have signed together").to.equal(true);
  });

  it("cannot make an honest node look silent by keeping that node waiting in a round", async () => {
    await start("Ed25519");
    // The client loses patience long before the nodes do.
    for (let i = 0; i < 8; i++) nodes.health.contributed(10);
    nodes.hostile.set("n1", (_, { parties }) => ({
      wordsAfterMs: () => (parties.includes(2) ? Infinity : 0),
    }));
    prefer(["n1", "n2", "n3"]);
    expect(await sign()).to.equal(2);
    await clock.advance(10_000);
    expect(nodeNames.filter((node) => !nodes.health.isInTime(node))).to.deep.equal([]);
    expect(nodes.health.disputes.recent.map(String)).to.have.members(["n2,n1", "n3,n1"]);
  });

  it("are reported as silent if they send round messages but never answer the client", async () => {
    await start("Ed25519");
    nodes.hostile.set("n1", () => ({ answers: () => [] }));
    await signUntilReported(1, ["n1"]);
    expect(reported()).to.deep.equal(["n1 silent"]);
  });

  it("are not reported as silent for the duration of an outage", async () => {
    await start("RSA");
    for (let i = 0; i < 8; i++) await sign();
    // The node's consumer has no leader, for a moment before the outage and for 12 s after it.
    nodes.hostile.set("n1", () => ({ answers: () => [] }));
    const signFor = async (seconds: number): Promise<void> => {
      for (const untilMs = Date.now() + seconds * 1000; Date.now() < untilMs;) {
        prefer(["n1"]);
        await sign();
        await clock.advance(1000);
      }
    };
    await signFor(3);
    nodes.outageUntilMs = Date.now() + 12_000;
    await signFor(24);
    expect(reported()).to.deep.equal([]);
    await signFor(20);
    expect(reported()).to.deep.equal(["n1 silent"]);
  });

  it("are reported if they send invalid P-256 shares only when exactly three nodes are asked", async () => {
    await start("P-256");
    nodes.hostile.set("n2", (_, { parties }) =>
      parties.length === 3 ? { answers: (honest) => [spoiled(honest)] } : {},
    );
    for (const others of [
      ["n1", "n3"],
      ["n4", "n5"],
      ["n1", "n3"],
      ["n1", "n3"],
    ]) {
      prefer(["n2", ...others]);
      expect(await sign()).to.equal(2);
      await clock.advance(31_000);
    }
    expect(reported()).to.deep.equal(["n2 refuses"]);
  });
});
