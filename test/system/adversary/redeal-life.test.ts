/**
 * @module Whoever takes part in a re-deal or a refresh is killed at one of its steps, or gets its folder back as it was then.
 * Some dealing signs all the while, the next attempt succeeds, and nothing is left of the first.
 */
import { createHash } from "node:crypto";
import { cpSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { dealersOf } from "../../support/dealing-processes.js";
import { Chance, seed } from "../../support/random.js";
import { scenarios } from "../../support/scenarios.js";
import { Clusters } from "../../support/clusters.js";
import { fixture } from "../../support/steps.js";
import { auditOf } from "../../support/history.js";
import { approveAll } from "../../support/new-nodes.js";
import { until } from "../../support/until.js";
import type { FromDealer, ToDealer } from "./dealer.js";
import { jointPoints, redealPoints, someCrashes, type Crash, type Point } from "./key-points.js";
import { Stage } from "./stage.js";
import { isSlow } from "../../support/slow.js";

const chance = new Chance("a key's next life");
const nodes = ["n1", "n2", "n3"];
const threshold = 2;
/** Steps that the usual run shows. */
const few = 4;
/**
 * A case mostly waits until the nodes consider the old shares unused, so several clusters share the cases. The full
 * run is split with `--grep` instead, which concurrent lanes would ignore.
 */
const lanes = isSlow ? 1 : 3;
/** Concurrent lanes slow each other down, and the dealings that must succeed have to meet this deadline. */
const enrollmentMs = lanes > 1 ? 20_000 : 10_000;

function crashesAt(points: readonly Point[], count: number): Crash[] {
  const crashes = points.flatMap((point): Crash[] =>
    ["dealer", ...nodes, "nats"].map((victim) => ({ ...point, victim })),
  );
  return isSlow ? chance.shuffled(crashes) : someCrashes(crashes, chance).slice(0, count);
}

const chosen = [
  ...crashesAt(redealPoints(nodes.length, threshold), few),
  ...(["redeal", "refresh"] as const).flatMap((phase) =>
    crashesAt(jointPoints(phase, nodes.length, threshold), few),
  ),
];
/** Once each step that the stream has. */
const stepsOf = (pointsOf: typeof redealPoints): Point[] =>
  pointsOf(nodes.length, threshold).filter(({ count, stage }) => count === 1 && stage === "stored");
const refreshPoints: typeof redealPoints = (...sharing) => jointPoints("refresh", ...sharing);
const oneOrAll = <T>(all: T[]): T[] => (isSlow ? all : [chance.pick(all)]);
/** When a node's folder is copied. */
const copied = [redealPoints, refreshPoints].flatMap((pointsOf) =>
  oneOrAll(stepsOf(pointsOf).map((point): Crash => ({ ...point, victim: chance.pick(nodes) }))),
);
/** While the dealer has child processes, which alone see shares and the key. */
const inDealing = oneOrAll(
  stepsOf(redealPoints).filter(({ event }) => !/test|activated|confirmed|erased/.test(event)),
);

/** A cluster and its key. */
interface Place {
  readonly stage: Stage;
  key: string;
  uses: number;
}

/** Each resharing lengthens the shares of an RSA key, and each dealing without proofs leaves an older share. One key would reach either limit during the full run. */
async function replaceWornKey(place: Place, { event }: Point): Promise<void> {
  // After a resharing, the receipts of a dealer's redeal have another name.
  if (++place.uses % 4 !== 0 && event !== "erased") return;
  const destroyed = await place.stage.ask({ op: "destroy", key: place.key });
  expect(destroyed?.error).to.equal(undefined);
  place.key = await place.stage.generateKey();
}

async function expectSigns({ stage, key }: Place): Promise<void> {
  await stage.sign(key, createHash("sha256").update(key).digest());
}

/** What is left of a dealing that is over; undefined when nothing is. */
async function leftover({ stage, key }: Place): Promise<string | undefined> {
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

function orderOf(key: string, { phase, event }: Point): ToDealer {
  const usesDealer = !event.startsWith("joint-");
  return phase === "refresh" ? { op: phase, key } : { op: "redeal", key, nodes, usesDealer };
}

/** Begins, and returns when the point has come: one that never comes would test nothing. */
async function begin(
  { stage, key }: Place,
  point: Crash,
  strike?: (pid: number) => void,
  order: ToDealer = orderOf(key, point),
): Promise<{ asked: Promise<FromDealer | undefined> }> {
  const so = await stage.arm(point, key, strike);
  const asked = stage.ask(order);
  await until(`${point.event} ${point.count}`, () => so.isDead);
  return { asked };
}

async function expectNext(place: Place, point: Point): Promise<void> {
  const next = await place.stage.ask(orderOf(place.key, point));
  expect(next?.error).to.equal(undefined);
  let left: string | undefined;
  await until("no leftover", async () => (left = await leftover(place)) === undefined).catch(
    (cause: unknown) => {
      throw new Error(left, { cause });
    },
  );
  await expectSigns(place);
}

describe(`replacing a key's shares, with a crash at ${isSlow ? "each" : "some"} of the steps (seed ${seed})`, function () {
  this.timeout(300_000);
  const { scenario } = scenarios();
  const clusters = new Clusters();
  const approving = new AbortController();
  const used: Stage[] = [];
  after("leaves a history without a finding", async () => {
    approving.abort();
    try {
      for (const { cluster } of used) {
        const { findings } = await auditOf(cluster);
        const wrong = findings.filter(({ severity }) => severity === "finding");
        expect(wrong.map(({ text }) => text)).to.deep.equal([]);
      }
    } finally {
      await clusters.close();
    }
  });

  const places = Array.from({ length: lanes }, () =>
    fixture(async (): Promise<Place> => {
      const stage = await clusters.start(() =>
        Stage.set({ parties: nodes.length, threshold }, enrollmentMs),
      );
      used.push(stage);
      const key = await stage.generateKey();
      void approveAll(stage.cluster, nodes.slice(0, threshold), approving.signal);
      return { stage, key, uses: 0 };
    }),
  );

  let cases = 0;
  function onNextLane(point: Point, title: string, body: (place: Place) => Promise<void>): void {
    const lane = cases++ % lanes;
    const place = places[lane] ?? expect.fail("no such lane");
    const run = async (own: Place): Promise<void> => {
      await replaceWornKey(own, point);
      await body(own);
    };
    scenario(title, async () => await run(await place()), lane);
  }

  for (const crash of chosen) {
    const { victim, event, count, stage: when, phase } = crash;
    onNextLane(
      crash,
      `${phase}: ${victim} is killed when the event ${event} number ${count} is ${when}, and the key still signs`,
      async (place) => {
        const { asked } = await begin(place, crash);
        await place.stage.revive(victim);
        await expectSigns(place);
        await asked;
        await expectNext(place, crash);
      },
    );
  }

  for (const point of inDealing) {
    onNextLane(
      point,
      `redeal: the key still signs if the processes that hold the whole key are killed when the first ${point.event} is stored`,
      async (place) => {
        let killed = 0;
        // The redeal must not finish before this process has seen the event.
        const holdFor = place.stage.cluster.path(`struck-${point.event}`);
        const order = { op: "redeal", key: place.key, nodes, usesDealer: true, holdFor } as const;
        const { asked } = await begin(
          place,
          { ...point, victim: "dealer" },
          (pid) => {
            // It must not end them itself meanwhile.
            process.kill(pid, "SIGSTOP");
            killed = dealersOf(pid).map((child) => process.kill(child, "SIGKILL")).length;
            writeFileSync(holdFor, "");
            process.kill(pid, "SIGCONT");
          },
          order,
        );
        expect(killed).to.be.above(0);
        await expectSigns(place);
        await asked;
        await expectNext(place, point);
      },
    );
  }

  for (const point of copied) {
    const { victim, event, phase } = point;
    onNextLane(
      point,
      `${phase}: ${victim} has its files rolled back to when the first ${event} was stored, and the key still signs`,
      async (place) => {
        const { cluster } = place.stage;
        const folder = join(cluster.dir, "nodes", victim);
        const [data, copy, present] = ["data", "copy", "present"].map((name) => join(folder, name));
        if (data === undefined || copy === undefined || present === undefined)
          throw new TypeError();
        const { asked } = await begin(place, point, (pid) => {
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
        await expectSigns(place);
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
        await expectNext(place, point);
      },
    );
  }
});
