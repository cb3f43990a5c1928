/** @module One node of five lies: signing goes on as before, and everybody learns who it was, and by what. */
import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import {
  clearNode,
  type HsmClient,
  type KeyInfo,
  type SigningSession,
} from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { Liar, type Lie } from "../../support/liar.js";
import { until } from "../../support/until.js";
import { isSlow, runsAll } from "../../support/slow.js";
import { smallZone } from "../../support/small-zone.js";
import { needs, slow } from "../../support/needs.js";
import {
  expectNamed,
  namingResults,
  others,
  statusOf,
  withProofs,
  wrongShares,
  type Behaviour,
} from "./behaviours.js";
import { compare, type Pace } from "./ratio.js";

const inFlight = 16;
const delegations = 40;
const goal = 0.8;
/** Of that which is measured; and before it, when it is found out who lies. */
const [phaseMs, untoldMs] = [4000, 1000];
describe("a misbehaving node", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  let proven: KeyInfo;
  let client: HsmClient;
  let session: SigningSession;
  let liar: Liar;
  let count = 0;

  before(async () => {
    cluster = await TestCluster.start({ daemon: false });
    client = await cluster.client();
    key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
    if (runsAll) {
      const policy = { proofs: "always" } as const;
      const wish = { token: "dns", label: "proven", modulusBits: 1024, policy };
      proven = await client.generateKey(wish);
    }
    await cluster.processes.stop("n2");
    liar = await Liar.start(cluster, key);
    session = await client.openSession("dns", "victim");
  });
  after(async () => {
    await client.close();
    await liar.close();
    await cluster.close();
  });

  /** Signatures until then, with many in flight. None may fail. */
  async function signFor(ms: number): Promise<Pace> {
    const endMs = performance.now() + ms;
    let signed = 0;
    const sign = async (): Promise<void> => {
      do {
        const data = createHash("sha256").update(`text ${++count}`).digest();
        await session.sign({ keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data });
        if (performance.now() < endMs) signed += 1;
      } while (performance.now() < endMs);
    };
    await Promise.all(Array.from({ length: inFlight }, sign));
    return { count: signed, ms };
  }

  const honestly: Lie = (who, _, honest) => who.say(honest);

  const operator = (): string => cluster.env["THSM_OPERATOR_CONFIG"] ?? "";

  /** Forgiven, with a client that remembers no slowness of it. */
  async function forgive(): Promise<void> {
    liar.lie = honestly;
    await client.close();
    await clearNode(operator(), "n2", "tried again");
    client = await cluster.client();
    session = await client.openSession("dns", "victim");
  }

  /** The verdicts on n2, as `thsm status` would show them. */
  async function verdicts(): Promise<string[]> {
    const { blames } = await clusterStatus(operator(), { isQuick: true });
    return blames.filter(({ node }) => node === "n2").map(({ verdict }) => verdict);
  }

  /** Forgiven, and asked like any other. */
  async function heal(): Promise<void> {
    await forgive();
    await until("n2 is asked again", async () => {
      const before = liar.answered;
      await signFor(300);
      return liar.answered > before;
    });
  }

  /** By turns, so that whatever else the machine is busy with hits both alike. */
  async function expectAsFast(lie: Lie): Promise<void> {
    const { ratio, rounds } = await compare(goal, async () => {
      await heal();
      const healthy = await signFor(phaseMs);
      liar.lie = lie;
      await signFor(untoldMs);
      return [healthy, await signFor(phaseMs)];
    });
    console.log(`        ${ratio.toFixed(2)} of healthy; by rounds ${rounds.join("; ")}`);
    expect(ratio, rounds.join("; ")).to.be.at.least(goal);
  }

  function behave(behaviour: Behaviour): void {
    const { name, lie } = behaviour;
    it(`does not stop signing with ${name}, and thsm status and the evidence name the node`, async () => {
      const startMs = Date.now();
      // A comparison of speeds needs many rounds.
      await (isSlow ? expectAsFast(lie) : forgive());
      liar.lie = lie;
      await until("the charge", async () => {
        await signFor(200);
        return (await verdicts()).includes(behaviour.isProven ? "culprit" : "suspect");
      });
      await expectNamed(cluster, behaviour, startMs);
    });
  }

  for (const one of runsAll ? [wrongShares, ...others] : [wrongShares]) behave(one);

  it("goes unnoticed by Knot, which signs its zone; status, the result and the evidence name the node and the time", async () => {
    await forgive();
    await cluster.startDaemon();
    const knot = await Knot.create(cluster, { ...smallZone(delegations), key });
    try {
      const startMs = Date.now();
      const before = liar.answered;
      liar.lie = wrongShares.lie;
      knot.start();
      await until("the lying node is asked, and every signature is valid", async () => {
        expect(await knot.finishSigning()).to.be.greaterThan(delegations);
        if (liar.answered > before) return true;
        await knot.beginSigning();
        return false;
      });
      await until("the culprit is named", async () => (await verdicts()).includes("culprit"));
      const blame = await expectNamed(cluster, wrongShares, startMs);
      expect(liar.said).to.include.members([...blame.evidence]);

      for (const { culprits, evidence, quorum } of await namingResults(cluster, startMs)) {
        if (culprits === undefined) continue;
        expect(liar.said).to.include.members(evidence ?? []);
        expect(quorum).to.not.include(2);
      }

      const explain = ["audit", "explain", "--zone", cluster.path("k", "out", `${zone}.zone`)];
      const { text } = await cluster.thsm(...explain, "@", "SOA");
      expect(text).to.include("knotd").and.include("verifies under the public key");
      const foreign = await cluster.thsm(
        "audit",
        "explain",
        Buffer.alloc(128, 7).toString("base64"),
      );
      expect(foreign.code).to.equal(3);
      expect(foreign.text).to.include("no client of the cluster requested this signature");
    } finally {
      await knot.stop();
      await cluster.processes.stop("pkcs11d");
    }
  });

  it("leaves thsm status showing all nodes to a client and an auditor, and the streams only to the auditor", async () => {
    const { THSM_CONFIG: asClient = "", THSM_AUDITOR_CONFIG: asAuditor = "" } = cluster.env;
    // A node's latency is that of its last answer, which must still be next to its request.
    await until("n1 has a latency", async () => {
      await signFor(0);
      const { nodes } = await clusterStatus(asClient, { isQuick: true });
      return nodes[0]?.latencyMs !== undefined;
    });
    const views = await Promise.all(
      [asClient, asAuditor].map((file) => statusOf(cluster, "--as", file)),
    );
    for (const [i, { status: seen }] of views.entries()) {
      const hasStreams = i === 1;
      expect(seen.nodes.map(({ node }) => node)).to.deep.equal(["n1", "n2", "n3", "n4", "n5"]);
      expect(seen.keys.active).to.equal(runsAll ? 2 : 1);
      expect(seen.streams !== undefined).to.equal(hasStreams);
      expect(seen.nodes[0]?.latencyMs).to.be.a("number");
      expect(seen.nodes[0]?.lag).to.be.a("number");
    }
  });

  it("cannot be accused with an invalid or missing evidence file: thsm audit evidence exits with 2", async () => {
    const file = cluster.path("nothing.json");
    for (const [text, expected] of [
      ["{}", 2],
      ["no JSON", 2],
    ] as const) {
      await writeFile(file, text);
      expect((await cluster.thsm("audit", "evidence", file)).code).to.equal(expected);
    }
    expect((await cluster.thsm("audit", "evidence", cluster.path("absent"))).code).to.equal(2);
    expect((await cluster.thsm("node", "clear", "n9")).text).to.match(/there is no node n9/);
  });

  needs(slow).describe("that holds a share of a key that requires share proofs", () => {
    const swapKeys = async (): Promise<void> => {
      await liar.close();
      [key, proven] = [proven, key];
      liar = await Liar.start(cluster, key);
    };
    before(swapKeys);
    after(swapKeys);
    for (const one of withProofs) behave(one);
  });
});
