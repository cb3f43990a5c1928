/**
 * @module Whoever takes part in a re-deal or a refresh is killed at one of its steps, or gets its folder back as it was then.
 * Some dealing signs all the while, the next attempt succeeds, and nothing is left of the first.
 */
import { createHash } from "node:crypto";
import { cpSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { toBase64url } from "../../../src/identity/encoding.js";
import { dealersOf } from "../../support/dealing-processes.js";
import { Chance, seed } from "../../support/random.js";
import { auditOf } from "../history.js";
import { approveAll } from "../new-nodes.js";
import { until } from "../../support/until.js";
import type { FromDealer, ToDealer } from "./dealer.js";
import { redealPoints, refreshPoints, someCrashes, type Crash, type Point } from "./key-points.js";
import { Stage } from "./stage.js";
import { isSlow } from "../../support/slow.js";

const chance = new Chance("a key's next life");
const nodes = ["n1", "n2", "n3"];
const threshold = 2;
/** Steps that the usual run shows. */
const few = 4;
/** After so long some dealing signs, once everybody is back. */
const settleMs = 30_000;

const chosen = [redealPoints, refreshPoints].flatMap((pointsOf) => {
  const crashes = pointsOf(nodes.length, threshold).flatMap((point: Point): Crash[] =>
    ["dealer", ...nodes, "nats"].map((victim) => ({ ...point, victim })),
  );
  return isSlow ? chance.shuffled(crashes) : someCrashes(crashes, chance).slice(0, few);
});
/** Once each step that the stream has. */
const stepsOf = (pointsOf: typeof redealPoints): Point[] =>
  pointsOf(nodes.length, threshold).filter(({ count, stage }) => count === 1 && stage === "stored");
const oneOrAll = <T>(all: T[]): T[] => (isSlow ? all : [chance.pick(all)]);
/** When a node's folder is copied. */
const copied = [redealPoints, refreshPoints].flatMap((pointsOf) =>
  oneOrAll(stepsOf(pointsOf).map((point): Crash => ({ ...point, victim: chance.pick(nodes) }))),
);
/** While the dealer has child processes, which alone see shares and the key. */
const inDealing = oneOrAll(
  stepsOf(redealPoints).filter(({ event }) => !/test|activated|confirmed|erased/.test(event)),
);

describe(`other shares for a key, with a death at ${isSlow ? "each" : "some"} of its steps (seed ${seed})`, function () {
  this.timeout(300_000);
  let stage: Stage;
  let key = "";
  const approving = new AbortController();

  before(async () => {
    stage = await Stage.set({ parties: nodes.length, threshold });
    key = (await stage.ask({ op: "deal" }))?.key ?? "";
    void approveAll(stage.cluster, nodes.slice(0, threshold), approving.signal);
  });
  after(async () => {
    approving.abort();
    await stage.close();
  });

  async function expectSigns(): Promise<void> {
    const startMs = performance.now();
    const digest = toBase64url(createHash("sha256").update(key).digest());
    const answer = await stage.sign(key, digest);
    expect(answer?.error).to.equal(undefined);
    expect(performance.now() - startMs).to.be.below(settleMs);
  }

  /** What is left of a dealing that is over; undefined when nothing is. */
  async function leftover(): Promise<string | undefined> {
    const record = await stage.recordOf(key);
    const hash = record?.dealing.hash ?? "";
    for (const node of nodes) {
      const files = stage
        .filesOf(node)
        .filter((name) => /\.share$|\.tmp$|console\/[0-9a-f]/.test(name));
      const others = files.filter((name) => !name.includes(hash));
      if (others.length > 0 || files.length === 0) return `${node} has ${files.join(" ")}`;
    }
    const owed = record?.others.filter(({ erased, parties }) => erased.size < parties.length);
    return owed?.length === 0 ? undefined : `receipts for ${owed?.length} dealings are missing`;
  }

  const orderOf = ({ phase }: Point): ToDealer =>
    phase === "refresh" ? { op: phase, key } : { op: "redeal", key, nodes };

  /** Begins, and returns when the point has come: one that never comes would test nothing. */
  async function begin(
    point: Crash,
    strike?: (pid: number) => void,
  ): Promise<{ asked: Promise<FromDealer | undefined> }> {
    const so = await stage.arm(point, key, strike);
    const asked = stage.ask(orderOf(point));
    await until(`${point.event} ${point.count}`, () => so.isDead);
    return { asked };
  }

  async function expectNext(point: Point): Promise<void> {
    const next = await stage.ask(orderOf(point));
    expect(next?.error).to.equal(undefined);
    const endsMs = Date.now() + 60_000;
    let left = await leftover();
    while (left !== undefined && Date.now() < endsMs) {
      await sleep(200);
      left = await leftover();
    }
    expect(left).to.equal(undefined);
    await expectSigns();
  }

  for (const crash of chosen) {
    const { victim, event, count, stage: when, phase } = crash;
    it(`${phase}: ${victim} dies when ${event} ${count} is ${when}`, async () => {
      const { asked } = await begin(crash);
      await stage.revive(victim);
      await expectSigns();
      await asked;
      await expectNext(crash);
    });
  }

  for (const point of inDealing) {
    it(`redeal: the processes with the key die when the first ${point.event} is stored`, async () => {
      let killed = 0;
      const { asked } = await begin({ ...point, victim: "dealer" }, (pid) => {
        // It must not end them itself meanwhile.
        process.kill(pid, "SIGSTOP");
        killed = dealersOf(pid).map((child) => process.kill(child, "SIGKILL")).length;
        process.kill(pid, "SIGCONT");
      });
      expect(killed).to.be.above(0);
      await expectSigns();
      await asked;
      await expectNext(point);
    });
  }

  for (const point of copied) {
    const { victim, event, phase } = point;
    it(`${phase}: ${victim} gets its folder back as it was when the first ${event} was stored`, async () => {
      const { cluster } = stage;
      const folder = join(cluster.dir, "nodes", victim);
      const [data, copy, present] = ["data", "copy", "present"].map((name) => join(folder, name));
      if (data === undefined || copy === undefined || present === undefined) throw new TypeError();
      const { asked } = await begin(point, (pid) => {
        process.kill(pid, "SIGSTOP");
        cpSync(data, copy, { recursive: true });
        process.kill(pid, "SIGCONT");
      });
      expect((await asked)?.error).to.equal(undefined);
      await cluster.kill(victim);
      renameSync(data, present);
      renameSync(copy, data);
      const { length } = await cluster.log(victim);
      await cluster.startNode(victim);
      await expectSigns();
      let isServing = false;
      await until(`${victim} has looked`, async () => {
        isServing = (await cluster.log(victim)).slice(length).includes('"serving"');
        return isServing || (await cluster.processes.find(victim)) === undefined;
      });
      // It has said more since, and does not begin again with less: the right disk comes back.
      if (!isServing) {
        expect((await cluster.processes.logEnd(victim)).includes("ERR_JOURNAL")).to.equal(true);
        rmSync(data, { recursive: true });
        renameSync(present, data);
        await cluster.startNode(victim);
      }
      rmSync(present, { recursive: true, force: true });
      await expectNext(point);
    });
  }

  it("leaves a history without a finding", async () => {
    const { findings } = await auditOf(stage.cluster);
    const wrong = findings.filter(({ severity }) => severity === "finding");
    expect(wrong.map(({ text }) => text)).to.deep.equal([]);
  });
});
