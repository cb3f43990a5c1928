/** @module Joint dealings among honest parties in one process. */
import { expect } from "chai";
import assert from "node:assert/strict";
import type {
  JointContribution,
  JointPlan,
  JointScheme,
  JointValues,
} from "../../src/scheme/joint.js";
import { allParties } from "../../src/scheme/joint-plan.js";
import type { Contribution, Dealt, SchemeName, ThresholdKey } from "../../src/scheme/scheme.js";
import { openKey, schemeOf } from "../../src/scheme/schemes.js";
import { subsets } from "../../src/scheme/math/subsets.js";
import { jointSchemeOf } from "../../src/scheme/party-schemes.js";

export const context: Uint8Array = Buffer.from("context");

export interface Held {
  readonly key: ThresholdKey;
  readonly shares: ReadonlyMap<number, Uint8Array>;
}

export interface Exchange {
  readonly dealt: ReadonlyMap<number, JointContribution>;
  readonly commitments: JointValues<readonly Uint8Array[]>;
  readonly piecesOf: (party: number) => JointValues<Uint8Array>;
}

export function must<T>(value: T | undefined): T {
  assert(value !== undefined);
  return value;
}

export function jointOf(name: SchemeName): JointScheme {
  return must(jointSchemeOf(name));
}

export function heldOf(dealt: Dealt): Held {
  const shares = new Map(allParties(dealt.record).map((i) => [i, dealt.secretOf(i)]));
  return { key: openKey(dealt.record), shares };
}

export function generation(
  threshold: number,
  parties: number,
  present: number[] = allParties({ parties }),
): JointPlan {
  return {
    purpose: "generation",
    base: undefined,
    threshold,
    parties,
    dealers: present,
    receivers: present,
  };
}

/** The first holder and the last ones deal, so that the Lagrange coefficients are fractions. */
export function resharing({ key, shares }: Held, threshold: number, parties: number): JointPlan {
  const dealers = [...shares.keys()].toSpliced(1, shares.size - key.threshold);
  return {
    purpose: "redeal",
    base: key,
    threshold,
    parties,
    dealers,
    receivers: allParties({ parties }),
  };
}

export function refresh(held: Held): JointPlan {
  return { ...resharing(held, held.key.threshold, held.key.parties), purpose: "refresh" };
}

export async function exchange(
  joint: JointScheme,
  plan: JointPlan,
  base?: Held,
): Promise<Exchange> {
  expect(joint.fault(plan)).to.equal(undefined);
  const led = new Map(plan.receivers.map((i) => [i, joint.lead(plan, i)]));
  const dealt = new Map<number, JointContribution>();
  for (const i of plan.dealers) dealt.set(i, await joint.contribute(plan, i, base?.shares.get(i)));
  const values = <T>(of: (one: Contribution) => T): JointValues<T> => ({
    dealt: new Map([...dealt].map(([i, one]) => [i, of(one)])),
    led: new Map([...led].map(([i, one]) => [i, of(one)])),
  });
  return {
    dealt,
    commitments: values((one) => one.commitments),
    piecesOf: (party) => values((one) => one.pieceOf(party)),
  };
}

/** Runs a dealing with every check that a node makes before it accepts. */
export async function run(joint: JointScheme, plan: JointPlan, base?: Held): Promise<Held> {
  const { dealt, commitments, piecesOf } = await exchange(joint, plan, base);
  for (const [i, one] of dealt) {
    const published = { commitments: one.commitments, proof: one.prove(context) };
    assert(joint.isContribution(plan, i, published, context));
  }
  const key = openKey(joint.next(plan, commitments));
  assert(key.isSound());
  const shares = new Map<number, Uint8Array>();
  for (const i of plan.receivers) {
    const share = await joint.combine(plan, i, commitments, piecesOf(i), base?.shares.get(i));
    assert(share instanceof Uint8Array && (await key.isShareOf(i, share)));
    shares.set(i, share);
  }
  return { key, shares };
}

/** Every quorum makes a signature that `original` verifies. */
export async function expectSigns(
  { key, shares }: Held,
  original: ThresholdKey = key,
): Promise<void> {
  const message = key.encode({ ...must(schemeOf(key)).test, data: Buffer.alloc(32, 7) });
  const all = await Promise.all(
    [...shares].map(async ([party, share]) => ({ party, signer: await key.signer(share) })),
  );
  for (const asked of key.anyQuorum ? [all] : subsets(all, key.threshold)) {
    const attempt = { request: "request", parties: asked.map(({ party }) => party) };
    const opened = asked.map(({ signer }) => signer.open?.([message], attempt, 0) ?? []);
    const words = opened.flat().map(({ word }) => word);
    const answers = asked.map(({ party, signer }, i) => {
      const rounds = must(opened[i]).map(({ secret }) => ({ secret, words }));
      return key.parseShare(party, must(signer.sign([message], attempt, rounds, 0)[0]), attempt);
    });
    for (const quorum of subsets(answers, key.threshold)) {
      assert(original.verify(message, must(key.combineAll([message], [quorum])[0])));
    }
    expect(key.judge(message, answers)).to.deep.include({ culprits: [], suspects: [] });
  }
}

/** Recovers the key from the fewest backups that suffice, and deals it again. */
export async function restored({ key, shares }: Held): Promise<Held> {
  const [joint, scheme] = [jointOf(key), must(schemeOf(key))];
  const needed = (scheme.maxStolen?.(key.threshold) ?? key.threshold - 1) + 1;
  const backups = [...shares]
    .slice(-needed)
    .map(([i, one]) => [i, joint.backupOf(key, one)] as const);
  for (const [i, one] of backups)
    assert(one.length <= 2046 && (await joint.isBackupOf(key, i, one)));
  await assert.rejects(
    async () => await scheme.recoverFromBackups!(key, new Map(backups.slice(1))),
    {
      code: "ERR_INVALID_KEY_SHARE",
    },
  );
  return heldOf(
    must(await scheme.deal?.(await scheme.recoverFromBackups!(key, new Map(backups)), 5, 3)),
  );
}

/** Refreshes, reshares to 5 of 7 and back, and restores, with signatures after each step. */
export async function expectLifeCycle(first: Held): Promise<void> {
  const steps: ((held: Held) => JointPlan)[] = [
    refresh,
    (held) => resharing(held, 5, 7),
    refresh,
    (held) => resharing(held, 3, 5),
  ];
  let held = first;
  for (const step of steps) {
    held = await run(jointOf(first.key), step(held), held);
    await expectSigns(held, first.key);
  }
  await expectSigns(await restored(held), first.key);
}
