/** @module A year of docs/keys/ceremony.md, with the KSK rollover of docs/keys/guards.md, followed with Knot and BIND on a 3-of-5 cluster. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { bundleTypes } from "../../../src/keys/ceremony/bundle.js";
import { expiryOf, type Block } from "../../../src/keys/ceremony/key-file.js";
import { readStatements } from "../../../src/admin/ceremony/directory.js";
import { day } from "../../../src/admin/ceremony/views/format.js";
import { createIdentity } from "../../../src/cli/enroll.js";
import { secondsOf } from "../../../src/dns/master-file.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { needs, slow } from "../../support/needs.js";
import { admit, approveAll, destroyNode, startServing } from "../../support/new-nodes.js";
import { isSlow } from "../../support/slow.js";
import { until } from "../../support/until.js";
import { decideGuard } from "../guards/guarded-key.js";
import { bundlesOf, firstPlan, nextPlan, programs, withEachProgram } from "./each-program.js";
import { dig, startResolver } from "./resolver.js";
import { Site, type Section, type Zone } from "./site.js";
import type { ClusterStatus } from "../../../src/health/index.js";

const hour = 3600;
/** The fourth ZSK rollover begins on day 360, and BIND takes up to ten days to replace the signatures. */
const quarterLength = 93 * day;
const addKsk: Section = ["guards", "Add the new KSK"];
const removeKsk: Section = ["guards", "Remove the old KSK"];
/** These name servers deal their RSA keys, and BIND keeps its Ed25519 keys in files. */
const unexpectedWarnings: Readonly<Record<string, RegExp>> = {
  rsasha256: /WARNING(?!: ZSK \d+ has been WHOLE)/,
  ed25519: /WARNING(?!: ZSK \d+ is UNKNOWN)/,
};
const quarters = [
  { plan: firstPlan, people: ["alice", "bob"] },
  { plan: nextPlan, people: ["alice", "carol"] },
  { plan: addKsk, people: ["alice", "bob"] },
  { plan: removeKsk, people: ["alice", "carol"] },
];

describe(`a year of key ceremonies with ${programs.join(" and ")}`, function () {
  this.timeout(1_800_000);
  let cluster: TestCluster;
  afterEach(() => cluster?.close());

  for (const algorithm of ["ecdsap256sha256", "rsasha256", "ed25519"] as const) {
    const title = `keeps the zone valid through rollovers, a failed ceremony and a node replacement, with ${algorithm}`;
    needs(slow).it(title, async () => {
      cluster = await TestCluster.start();
      const site = await Site.start(cluster);
      // The nodes keep the real time, so the whole year lies ahead of them.
      const oldDs = await site.generateKsk("ksk1", algorithm, "--look-ahead 500d");
      const newDs = await site.generateKsk("ksk2", algorithm, "--look-ahead 500d");
      const [outage, repair] = [together(loseNodes), together(replaceNode)];
      const incident = async (zone: Zone): Promise<void> => {
        await outage.arrive(zone);
        const failed = await zone.ceremonyGuide("ceremony", { q1: "q2" }).attempt("Sign");
        expect(failed.code, failed.text).to.not.equal(0);
        expect(existsSync(zone.path("q2.skr"))).to.equal(false);
        await repair.arrive(zone);
      };
      await withEachProgram(site, algorithm, {}, (zone) =>
        liveThroughYear(zone, [oldDs, newDs], incident, algorithm).finally(() => {
          for (const step of [outage, repair]) step.cancel();
        }),
      );
    });
  }

  const deadline = async (): Promise<unknown> => {
    const { stdout } = await cluster.thsm("--json", "status");
    return (JSON.parse(stdout.toString("utf8")) as ClusterStatus).approvals?.[0]?.renewBefore;
  };
  let firstDeadline: unknown;

  async function loseNodes(): Promise<void> {
    firstDeadline = await deadline();
    expect(firstDeadline).to.be.a("string");
    await destroyNode(cluster, "n2");
    for (const node of ["n1", "n4"]) await cluster.kill(node);
  }

  /** As in docs/operate/members.md and docs/keys/guards.md. The daemon moves the ZSKs. */
  async function replaceNode(zone: Zone): Promise<void> {
    const { dir } = cluster;
    const staying = ["n1", "n3", "n4", "n5"];
    await Promise.all(["n1", "n4"].map((node) => startServing(cluster, node)));
    const out = join(dir, "nodes", "n6");
    const { publicPart } = await createIdentity({ role: "node", name: "n6", out });
    const change = ["--dir", dir, "--wait=0", "--replace=n2", "--lost", publicPart];
    await cluster.thsmJson("cluster", "change", ...change);
    await admit(cluster, "n6", staying);
    const [client, over] = [await cluster.client(), new AbortController()];
    const left = async (): Promise<string[]> =>
      (await client.keys("dns")).flatMap(({ label, parties }) =>
        parties.includes("n2") ? label : [],
      );
    let approving: Promise<void> | undefined;
    try {
      await until("the ZSKs have moved", async () => (await left()).length === 2);
      const move = zone.path("move");
      const drafted = await cluster.thsm("key", "move", "n2", "n6", "--lost", "--dir", move);
      expect(drafted.code, drafted.text).to.equal(2);
      await zone.approve(["alice", "bob"], { "--expect q1-digests.txt": "", q1: "move" });
      approving = approveAll(cluster, staying, over.signal);
      const guards = await readStatements(move);
      const [submitted] = await Promise.all([
        cluster.thsm("ceremony", "submit", move),
        ...guards.map(({ text }) => decideGuard(cluster, staying, text)),
      ]);
      expect(submitted.code, submitted.text).to.equal(0);
      await until("the KSKs have moved", async () => (await left()).length === 0);
    } finally {
      over.abort();
      await approving;
      await client.close();
    }
    expect(await deadline(), "the failed ceremony has not moved the deadline").to.equal(
      firstDeadline,
    );
  }

  async function liveThroughYear(
    zone: Zone,
    [oldDs, newDs]: [string, string],
    incident: (zone: Zone) => Promise<void>,
    algorithm: string,
  ): Promise<void> {
    const { clock } = zone;
    const resolver = await startResolver(cluster, clock, zone.port);
    const delegations = [oldDs];
    const zsks = new Set<string>();
    await resolver.delegate(oldDs);
    for (const [i, { plan, people }] of quarters.entries()) {
      const { screens } = await zone.holdCeremony(
        i + 1,
        plan,
        people,
        i === 1 ? incident : undefined,
      );
      if (plan === addKsk) expect(screens[0]).to.include("is a second KSK");
      else expect(screens[0]).to.not.match(unexpectedWarnings[algorithm] ?? /WARNING/);
      const bundles = await bundlesOf(zone, i + 1);
      if (i === 3) {
        await caughtUp(zone, bundles);
        await zone.restart();
      }
      for (const time of checkTimes(bundles, clock.now, clock.now + quarterLength)) {
        clock.advanceTo(time);
        for (const tag of await caughtUp(zone, bundles)) zsks.add(tag);
        const cds = await resolver.validate();
        if (cds === delegations.at(-1)) continue;
        delegations.push(cds);
        await resolver.delegate(cds);
      }
      expect(await zone.verify()).to.include(`KSKs: ${plan === addKsk ? 2 : 1} active`);
    }
    expect(delegations).to.deep.equal([oldDs, newDs]);
    expect(zsks.size).to.equal(5);

    // The check can fail: if the parent has the DS record of the removed KSK, and if a ceremony is missed.
    const bundles = await bundlesOf(zone, 4);
    const validateWith = async (ds: string): Promise<string> => {
      await resolver.delegate(ds);
      clock.advanceTo(clock.now + 2 * day);
      await caughtUp(zone, bundles);
      return await resolver.validate();
    };
    expect((await rejection(validateWith(oldDs), Error)).message).to.include("status: SERVFAIL");
    await validateWith(newDs);
    clock.advanceTo(Math.max(...bundles.map(expiryOf)) + hour);
    expect((await rejection(resolver.validate(), Error)).message).to.include("status: SERVFAIL");
  }
});

/** A step that happens once, when all zones have arrived. A zone that fails cancels it, so that the others do not wait. */
function together(step: (zone: Zone) => Promise<void>) {
  let arrived = 0;
  let start!: (zone: Zone) => void;
  let cancel!: () => void;
  const done = new Promise<Zone>((resolve, reject) => {
    [start, cancel] = [resolve, () => reject(new Error("another zone has failed"))];
  }).then(step);
  done.catch(() => {});
  const arrive = (zone: Zone): Promise<void> => {
    if (++arrived === programs.length) start(zone);
    return done;
  };
  return { arrive, cancel };
}

/** Every few days, and twice in each TTL around a change of keys, when the resolver's cache matters. */
function checkTimes(bundles: readonly Block[], start: number, end: number): number[] {
  const content = (block?: Block): string => JSON.stringify(block?.records);
  const changes = bundles.filter((block, i) => content(block) !== content(bundles[i - 1]));
  const near = changes.flatMap(({ time }) => range(time - hour / 4, time + 3 * hour, hour / 2));
  const regular = range(start + hour / 4, end, isSlow ? day : 4 * day);
  const between = [...near, ...regular].filter((time) => start < time && time < end);
  return [start, ...between.toSorted((one, other) => one - other), end];
}

function range(start: number, end: number, step: number): number[] {
  return Array.from({ length: Math.ceil((end - start) / step) }, (_, i) => start + i * step);
}

/** How much of each server's log `caughtUp` has acted on. */
const readOf = new WeakMap<object, number>();

/**
 * Waits until the server has done the work of the time that the clock skipped: it serves the keys that
 * are due, and has renewed its signatures. Returns the tags of the ZSKs that sign.
 */
async function caughtUp(
  { port, clock, runCron, server }: Zone,
  bundles: readonly Block[],
): Promise<string[]> {
  const questions = [
    ...["DNSKEY", "CDS", "CDNSKEY", "NS"].map((type) => `example.com ${type}`),
    ...["www", "n0"].map((name) => `${name}.example.com A`),
  ];
  await runCron();
  let answers = "";
  const rrsigs = (): RegExpExecArray[] => [
    ...answers.matchAll(/IN\s+RRSIG\s+(\w+) \d+ \d+ \d+ (\d+) \d+ (\d+)/g),
  ];
  let nextStepMs = Infinity;
  await until("the server has caught up", async () => {
    // If an import coincides with signing, BIND postpones that by up to ten minutes, which must pass on its clock.
    // BIND sets its timer from the time at which a key event began, so a step during that event does not count.
    const isPostponed = server.said.includes("no available SKR bundle", readOf.get(server));
    if (isPostponed || performance.now() > nextStepMs) {
      readOf.set(server, server.said.length);
      clock.advanceTo(clock.now + 601);
      nextStepMs = performance.now() + 20_000;
    }
    answers = await dig(port, ...questions);
    const served = [...answers.matchAll(/IN\s+C?DNSKEY\s+\d+ 3 \d+ (\S+)/g)].map(
      ([, key = ""]) => key,
    );
    const { records = [] } = bundles.findLast(({ time }) => time <= clock.now) ?? {};
    const due = records
      .filter(({ type }) => type !== bundleTypes.CDS)
      .map(({ data }) => data.toString("base64", 4));
    return (
      served.toSorted().join() === due.toSorted().join() &&
      [...new Set(rrsigs().map(([, type = ""]) => type))].toSorted().join() ===
        "A,CDNSKEY,CDS,DNSKEY,NS,NSEC,SOA" &&
      // BIND renews a signature five days before it expires, even if a later bundle has begun.
      rrsigs().every(([, , expiration = ""]) => secondsOf(expiration) > clock.now + 4.5 * day)
    );
  }).catch((cause: unknown) => {
    throw new Error(
      `at ${new Date(1000 * clock.now).toISOString()}, the server has:\n${answers.replaceAll(/^(;.*)?\n/gm, "")}`,
      { cause },
    );
  });
  return rrsigs()
    .filter(([, type]) => type === "A")
    .map(([, , , tag = ""]) => tag);
}
