/** @module One node of five lies: signing goes on as before, and everybody learns who it was, and by what. */
import { expect } from "chai";
import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import {
  clearNode,
  type HsmClient,
  type KeyInfo,
  type SigningSession,
} from "../../../src/client/index.js";
import { TestCluster } from "../../e2e/cluster.js";
import { Liar, type Lie } from "../liar.js";
import { until } from "../../support/until.js";
import {
  expectNamed,
  others,
  statusOf,
  withProofs,
  wrongShares,
  type Behaviour,
} from "./behaviours.js";
import { compare, type Pace } from "./ratio.js";
import { isSlow } from "../../support/slow.js";

const inFlight = 16;
const goal = 0.8;
/** Of that which is measured; and before it, when it is found out who lies. */
const [phaseMs, untoldMs] = [4000, 1000];
describe("a lying node", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  let proven: KeyInfo;
  let client: HsmClient;
  let session: SigningSession;
  let liar: Liar;
  let count = 0;

  before(async () => {
    cluster = await TestCluster.start();
    key = await cluster.makeKey("k", 1024);
    client = await cluster.client();
    if (isSlow) {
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
      while (performance.now() < endMs) {
        const data = createHash("sha256").update(`text ${++count}`).digest();
        await session.sign({ keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data });
        if (performance.now() < endMs) signed += 1;
      }
    };
    await Promise.all(Array.from({ length: inFlight }, sign));
    return { count: signed, ms };
  }

  const honestly: Lie = (who, _, honest) => who.say(honest);

  /** Forgiven, and asked like any other, by a client that remembers no slowness of it. */
  async function heal(): Promise<void> {
    liar.lie = honestly;
    await client.close();
    await clearNode(cluster.env["THSM_OPERATOR_CONFIG"] ?? "", "n2", "tried again");
    client = await cluster.client();
    session = await client.openSession("dns", "victim");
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
    it(`with ${name}: signing goes on, status and evidence name it`, async () => {
      const startMs = Date.now();
      // What speed is worth anything on, the gate's machine is not.
      if (isSlow) await expectAsFast(lie);
      liar.lie = lie;
      await until("the charge", async () => {
        await signFor(200);
        const { status } = await statusOf(cluster);
        return status.blames.some(({ node }) => node === "n2");
      });
      await expectNamed(cluster, behaviour, startMs);
    });
  }

  for (const one of isSlow ? [wrongShares, ...others] : [wrongShares]) behave(one);

  it("is shown as far as each role may see", async () => {
    const { THSM_CONFIG: asClient = "", THSM_AUDITOR_CONFIG: asAuditor = "" } = cluster.env;
    for (const [file, hasStreams] of [
      [asClient, false],
      [asAuditor, true],
    ] as const) {
      const { status: seen } = await statusOf(cluster, "--as", file);
      expect(seen.nodes.map(({ node }) => node)).to.deep.equal(["n1", "n2", "n3", "n4", "n5"]);
      expect(seen.keys.active).to.equal(isSlow ? 2 : 1);
      expect(seen.streams !== undefined).to.equal(hasStreams);
      expect(seen.nodes[0]?.latencyMs).to.be.a("number");
      expect(seen.nodes[0]?.lag !== undefined).to.equal(hasStreams);
    }
  });

  it("is not proven by a file without evidence, which says so", async () => {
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

  if (isSlow) {
    describe("whose key asks for share proofs", () => {
      before(async () => {
        await liar.close();
        key = proven;
        liar = await Liar.start(cluster, key);
      });
      for (const one of withProofs) behave(one);
    });
  }
});
