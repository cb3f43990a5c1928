/** @module docs/guides/offline-ksk.md, followed with Knot and BIND on a 3-of-5 cluster. */
import { expect } from "chai";
import { bundleTypes } from "../../../src/ceremony/bundle.js";
import { expiryOf, type Block } from "../../../src/ceremony/key-file.js";
import { readKeyFile } from "../../../src/cli/ceremony/files.js";
import { day } from "../../../src/cli/ceremony/format.js";
import { secondsOf } from "../../../src/dns/master-file.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { startServing } from "../../support/new-nodes.js";
import { isSlow } from "../../support/slow.js";
import { until } from "../../support/until.js";
import { dig, startResolver } from "./resolver.js";
import { isInstalled, Site, type Algorithm, type Program, type Zone } from "./site.js";
import { needs, need, slow } from "../../support/needs.js";

const hour = 3600;
/** The fourth ZSK rollover begins on day 360, and BIND takes up to ten days to replace the signatures. */
const quarterLength = 93 * day;
const programs = (["Knot", "BIND", ...(isSlow ? ["Knot 3.4"] : [])] as Program[]).filter(
  isInstalled,
);
const firstPlan = "Plan the first quarter";
const quarters = [
  { plan: firstPlan, people: ["alice", "bob"] },
  { plan: "Plan the second quarter", people: ["alice", "carol"] },
  { plan: "Plan the third quarter: add a KSK", people: ["alice", "bob"] },
  { plan: "Plan the fourth quarter: remove the old KSK", people: ["alice", "carol"] },
];

describe(`key ceremonies with ${programs.join(" and ")}`, function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let site: Site;

  before(async () => {
    cluster = await TestCluster.start();
    site = await Site.start(cluster);
  });
  after(() => cluster?.close());

  // The tests below run all installed programs side by side.
  needs(need(isInstalled("BIND"), "bin/setup --with-bind")).note("with BIND");
  needs(slow, need(isInstalled("Knot 3.4"), "bin/setup --with-knot")).note("with Knot 3.4");

  it("keep a zone valid for a resolver through a year of ZSK rollovers and a KSK rollover", async () => {
    // The nodes keep the real time, so the whole year lies ahead of them.
    const oldDs = await site.generateKsk("ksk1", "ed25519", "--look-ahead 500d");
    const newDs = await site.generateKsk("ksk2", "ed25519", "--look-ahead 500d");
    await withEachProgram("ed25519", {}, (zone) => liveThroughYear(zone, oldDs, newDs));
  });

  it("give a partial SKR with RSA, which ends at the look-ahead", async () => {
    await site.generateKsk("rsa", "rsasha256");
    await withEachProgram(
      "rsasha256",
      { ksk1: "rsa", "120d": "250d", "90d": "400d", P90D: "P400D" },
      async (zone) => {
        const { signed } = await zone.holdCeremony(1, firstPlan, ["bob", "carol"]);
        // The bundle of day 180 expires on day 201.
        expect(signed).to.include("18 of 26 bundles").and.include("the SKR is partial");
        expect(await bundlesOf(zone, 1)).to.have.length(18);
        expect(await zone.verify()).to.include("Algorithm: RSASHA256: KSKs: 1 active");
      },
    );
  });

  it("work with P-256 while two nodes are down", async () => {
    await site.generateKsk("p256", "ecdsap256sha256");
    const down = ["n1", "n4"];
    try {
      for (const node of down) await cluster.kill(node);
      // Three nodes can sign, but do not generate keys.
      const zsksInFiles = { "keystore: hsm": "", 'zsk key-store "thsm"': "zsk" };
      await withEachProgram("ecdsap256sha256", { ksk1: "p256", ...zsksInFiles }, async (zone) => {
        await zone.holdCeremony(1, firstPlan, ["alice", "carol"]);
        expect(await zone.verify()).to.include("Algorithm: ECDSAP256SHA256: KSKs: 1 active");
      });
    } finally {
      for (const node of down) await startServing(cluster, node);
    }
  });

  async function withEachProgram(
    algorithm: Algorithm,
    changes: Record<string, string>,
    test: (zone: Zone) => Promise<void>,
  ): Promise<void> {
    const runs = programs.map(async (program) => {
      const zone = await site.startZone(program, algorithm, changes);
      try {
        await test(zone);
      } catch (cause) {
        throw new Error(
          `${String(cause)}\n${program} logged: ${zone.server.said.replaceAll(/^.*dns_zone_findkeys.*\n/gm, "").slice(-4000)}`,
          {
            cause,
          },
        );
      } finally {
        await zone.server.stop();
      }
    });
    const failures = (await Promise.allSettled(runs)).filter((one) => one.status === "rejected");
    if (failures.length > 0)
      throw new Error(failures.map(({ reason }) => String(reason)).join("\n"));
  }

  async function liveThroughYear(zone: Zone, oldDs: string, newDs: string): Promise<void> {
    const { clock } = zone;
    const resolver = await startResolver(cluster, clock, zone.port);
    const delegations = [oldDs];
    const zsks = new Set<string>();
    await resolver.delegate(oldDs);
    for (const [i, { plan, people }] of quarters.entries()) {
      const { screens } = await zone.holdCeremony(i + 1, plan, people);
      if (plan.includes("add a KSK")) expect(screens[0]).to.include("is a second KSK");
      else expect(screens[0]).to.not.include("WARNING");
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
      expect(await zone.verify()).to.include(`KSKs: ${plan.includes("add a KSK") ? 2 : 1} active`);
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

async function bundlesOf(zone: Zone, quarter: number): Promise<readonly Block[]> {
  return (await readKeyFile(zone.path(`q${quarter}.skr`), "SignedKeyResponse")).blocks;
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

/**
 * Waits until the server has done the work of the time that the clock skipped: it serves the keys that
 * are due, and has renewed its signatures. Returns the tags of the ZSKs that sign.
 */
async function caughtUp(
  { port, clock, runCron }: Zone,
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
  await until("the server has caught up", async () => {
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
