/** @module `multiKeyRequests` is on by default. In release 0.4.0 it is off, so an upgrade mixes both kinds of node. */
import { appendFile, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo, SigningSession } from "../../../src/client/index.js";
import { beforeTags, beforeTagsBuild } from "../../released/releases.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf, bodyOf, readHistory } from "../../support/history.js";
import { needs, releasedBuild } from "../../support/needs.js";
import { configOf, startServing, untilLogged } from "../../support/new-nodes.js";
import { signText } from "../../support/sign-text.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";

const oldProgram = (name: string): string => join(beforeTagsBuild, "dist/programs", `${name}.js`);

needs(releasedBuild(beforeTags.commit)).describe(
  "concurrent signing calls for different keys",
  function () {
    this.timeout(180_000);
    const step = procedure();
    const keys: KeyInfo[] = [];
    let cluster: TestCluster, client: HsmClient, session: SigningSession;

    const countShared = async (): Promise<number> =>
      (await readHistory(cluster)).filter(
        (one) => one.stream === "THSM_REQ" && "parts" in bodyOf(one),
      ).length;

    /** Signs with all keys at once, and tells whether some of them shared a request. */
    async function signsTogether(): Promise<boolean> {
      const before = await countShared();
      await Promise.all(keys.map((key) => signText(session, key, "a text")));
      return (await countShared()) > before;
    }

    async function expectSeparateRequests(): Promise<void> {
      // These calls may precede the first heartbeat of the restarted node.
      await signsTogether();
      for (let round = 0; round < 3; round++) expect(await signsTogether()).to.equal(false);
    }

    before(async () => {
      // Every signature needs n3.
      cluster = await TestCluster.start({
        parties: 3,
        threshold: 3,
        daemon: false,
        roundTags: false,
      });
      client = await cluster.client();
      for (const label of "abcdef")
        keys.push(await client.generateKey({ token: "dns", label, algorithm: "ed25519" }));
      session = await client.openSession("dns", "many keys");
    });
    after(async () => {
      await client.close();
      await cluster.close();
    });

    step("are combined into one request by default", async () => {
      expect(await readFile(configOf(cluster, "n3"), "utf8")).not.to.include("multiKeyRequests");
      await until("a shared request", signsTogether);
    });

    step(`are signed separately while a node runs release ${beforeTags.version}`, async () => {
      await cluster.processes.stop("n3");
      const args = [oldProgram("thsm-node"), "--config", configOf(cluster, "n3")];
      await untilLogged(cluster, "n3", '"serving"', () =>
        cluster.processes.start({ name: "n3", command: process.execPath, args, env: cluster.env }),
      );
      await expectSeparateRequests();
    });

    step("are combined into one request again after the last older node is upgraded", async () => {
      await cluster.processes.stop("n3");
      await startServing(cluster, "n3");
      await until("a shared request", signsTogether);
    });

    step(
      "are signed separately after a node turns multiKeyRequests off, including calls in flight",
      async () => {
        await appendFile(configOf(cluster, "n3"), "multiKeyRequests = false\n");
        await cluster.processes.stop("n3");
        await Promise.all([signsTogether(), startServing(cluster, "n3")]);
        await expectSeparateRequests();
      },
    );

    step("leave an audit log that both the older and the current release find clean", async () => {
      await session.close();
      expect((await auditOf(cluster)).codes).to.deep.equal([]);
      const { text } = await cluster.run(process.execPath, oldProgram("thsm"), "audit", "verify");
      expect(text).to.match(/^0 findings/m);
    });
  },
);
