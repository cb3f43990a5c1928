/** @module The nodes that hold a key make new shares of it, again and again, and whoever signs notices nothing. */
import { readdirSync, existsSync } from "node:fs";
import { readFile, writeFile, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { NatsConnection } from "nats";
import type { HsmClient, KeyInfo, RefreshResult } from "../../../src/client/index.js";
import { toHex } from "../../../src/base/util/encoding.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import type { IdentityKey } from "../../../src/identity/identity-key.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { encryptShare } from "../../../src/streams/wire/sealing.js";
import { formatSubject } from "../../../src/streams/wire/subjects.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { auditOf } from "../../support/history.js";
import { approveAll, reloadNats, startServing } from "../../support/new-nodes.js";
import { buildApplication, SignLoop } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { run } from "../../support/run.js";
import { needs, slow } from "../../support/needs.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";

type Ready = Readonly<Record<"proposal" | "sealingKey", string>>;
const nodes = ["n1", "n2", "n3", "n4", "n5"];
const times = isSlow ? 30 : 3;

describe("a key whose shares are refreshed", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;
  let loop: SignLoop;

  before(async () => {
    cluster = await TestCluster.start();
    key = await cluster.makeKey("zsk", 1024);
    const program = await buildApplication(cluster, "sign-loop");
    loop = new SignLoop(cluster, program, key, 1_000_000, "signatures", { pauseMs: 600 });
    await until("it signs", () => loop.count > 0);
    client = await cluster.client();
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  const now = async (): Promise<KeyInfo> => {
    const found = (await client.keys("dns")).find(({ keyId }) => keyId === key.keyId);
    if (found === undefined) throw new TypeError("the key is gone");
    return found;
  };
  const refresh = async (): Promise<RefreshResult | undefined> =>
    (await client.refreshKeys({ keyIds: [key.keyId] }))[0];
  /** Whoever signs meanwhile has gone on, by the same key. */
  const expectSigning = async (): Promise<void> => {
    await loop.signs(11);
    expect(loop.said).to.equal("");
    expect(toHex((await now()).modulus)).to.equal(toHex(key.modulus));
  };
  const said = (type: string): Promise<Record<string, unknown>[]> =>
    storedBodies(cluster, "THSM_KEY", type);
  const identityOf = async (node: string): Promise<IdentityKey> =>
    (await readIdentityFile(join(cluster.dir, "nodes", node, "identity.json"))).openUnprotected();
  /** As that node: what another process with its files could do. */
  const actAs = async (node: string, act: (connection: NatsConnection) => Promise<void>) => {
    const folder = join(cluster.dir, "nodes", node);
    const { servers } = await readCluster(join(folder, "cluster.toml"));
    const loginFile = join(folder, "login.nk");
    const options = { servers, name: node, loginFile, log: silentLogger, timeoutMs: 60_000 };
    const connection = await connectNats(options);
    try {
      await act(connection);
    } finally {
      await connection.close();
    }
  };
  /** Starts a refresh, and returns what its parties have said as soon as those in `ready` are ready. */
  const beginRefresh = async (ready: readonly string[]) => {
    const earlier = (await said("joint-proposed")).length;
    const running = refresh();
    // The caller awaits it later.
    running.catch(() => undefined);
    const found = new Map<string, Ready>();
    await until(`${ready.join()} ready`, async () => {
      const wish = (await said("joint-proposed"))[earlier];
      for (const { messageHash: _hash, ...body } of await said("joint-ready")) {
        if (body["proposal"] === wish?.["messageHash"])
          found.set(String(body["node"]), body as never);
      }
      return ready.every((node) => found.has(node));
    });
    return { running, found };
  };

  const step = procedure();

  step("signs throughout, and leaves no old share on any disk", async () => {
    const { code, text } = await cluster.thsm("key", "refresh", "--all");
    expect(code, text).to.equal(0);
    expect(text).to.match(
      /"zsk" \([0-9a-f]{8}\) signs with new shares \(epoch 1\); no older share is/,
    );
    for (let epoch = 2; epoch <= times; epoch++) {
      expect(await refresh()).to.deep.include({ keyId: key.keyId, epoch, pending: [] });
      await expectSigning();
    }
    for (const node of nodes) {
      const files = readdirSync(join(cluster.dir, "nodes", node, "data/keys"));
      expect(files.filter((name) => name.startsWith(key.keyId))).to.have.length(1);
      expect(await cluster.log(node)).to.not.include("invalid-confirmation");
    }
    const young = await cluster.thsm("key", "refresh", "--all", "--older-than", "1");
    expect(young.text).to.contain("no key is due for a refresh");
  });

  step("stays unchanged if a node is down, and the error names that node", async () => {
    await cluster.kill("n5");
    const { code, text } = await cluster.thsm("key", "refresh", "zsk");
    expect(code).to.equal(2);
    expect(text).to.match(
      /was not refreshed: no response from n5\. .*; it still signs with its previous shares/,
    );
    await expectSigning();
    expect((await now()).epoch).to.equal(times);
    await startServing(cluster, "n5");
    // The next step stops n5 at once, and a client proposes nothing while it takes a node for gone.
    await until("the client hears n5", async () => {
      const { signing } = await client.figures();
      return signing?.nodes.some(({ node, isAlive }) => node === "n5" && isAlive) === true;
    });
  });

  step("is refreshed by other dealers after a false sub-share in a dealer's name", async () => {
    const pid = await cluster.pidOf("n5");
    process.kill(pid, "SIGSTOP");
    const { running, found } = await beginRefresh(["n1", "n4"]);
    // n1 deals when all are ready; n4 takes the first piece that is signed in its name.
    const ready = found.get("n4");
    if (ready === undefined) throw new TypeError("unreachable");
    await actAs("n1", async (connection) => {
      const { proposal, sealingKey } = ready;
      const { epoch } = await now();
      const about = { key: key.keyId, epoch, client: client.name, proposal, sealingKey };
      const piece = await encryptShare({ ...about, node: "n1", party: 4 }, new Uint8Array(200));
      const identity = await identityOf("n1");
      const subject = formatSubject({ kind: "piece", node: "n1", to: "n4" });
      const message = signMessage(identity, "", subject, piece);
      connection.publish(subject, message.payload, { headers: messageHeaders(message) });
      await connection.flush();
    });
    process.kill(pid, "SIGCONT");
    expect((await running)?.failure).to.equal(undefined);
    expect((await said("joint-refused")).at(-1)).to.deep.include({ node: "n4", blames: ["n1"] });
    await expectSigning();
  });

  step(
    "is still refreshed if NATS blocks one node's sub-share to another node, which reports that sub-share as missing",
    async () => {
      await cluster.processes.stop("agent");
      const conf = join(cluster.dir, "nats/server.conf");
      const text = await readFile(conf, "utf8");
      const allowed = nodes
        .filter((node) => node !== "n3")
        .map((node) => `"thsm.v1.prep.n2.${node}.>"`);
      await writeFile(conf, text.replace('"thsm.v1.prep.n2.>"', allowed.join("\n            ")));
      await reloadNats(cluster);
      expect((await refresh())?.failure).to.equal(undefined);
      expect((await said("joint-refused")).at(-1)).to.deep.include({
        node: "n3",
        blames: ["n2"],
      });
      await writeFile(conf, text);
      await reloadNats(cluster);
      await cluster.up();
      await expectSigning();
    },
  );

  step("can be redealt after a refresh, and then refreshed again", async () => {
    const approving = new AbortController();
    const approvals = approveAll(cluster, ["n1", "n2", "n3"], approving.signal);
    const wishes = [{ keyId: key.keyId, nodes: nodes.slice(1), threshold: 3 }];
    const [result] = await client.redealKeys({ wishes, reason: "fewer", timeoutMs: 60_000 });
    approving.abort();
    await approvals;
    expect(result).to.deep.include({ nodes: nodes.slice(1), pending: [] });
    expect(await refresh()).to.deep.include({ epoch: (result?.epoch ?? 0) + 1, pending: [] });
    await expectSigning();
  });

  step(
    "leaves a clean audit log, in which the audit recombines every signature from its shares",
    async () => {
      loop.child.kill();
      await loop.end();
      expect(loop.wrong).to.deep.equal([]);
      const { findings, summary } = await auditOf(cluster);
      const wrong = findings.filter(({ severity }) => severity === "finding");
      expect(wrong.map(({ text }) => text)).to.deep.equal([]);
      expect(summary.signaturesRecombined).to.be.at.least(loop.count);
    },
  );

  // In the gate, node/key-snapshot and the simulator cover snapshots.
  needs(slow).using(step)(
    "is read from the members' snapshot files after twenty refreshes and a restart, signs, and passes the audit of a signature by old shares that the snapshots no longer list",
    async () => {
      const first = await cluster.client();
      const { keyId } = await first.generateKey({
        token: "dns",
        label: "snapshots",
        algorithm: "ed25519",
      });
      const sign = async (signer: HsmClient): Promise<void> => {
        const session = await signer.openSession("dns", "test");
        await session.sign({ keyId, encoding: "eddsa", data: Buffer.from("an RRset") });
        await session.close();
      };
      await first.refreshKeys({ keyIds: [keyId] });
      await sign(first);
      await first.refreshKeys({ keyIds: Array.from({ length: 19 }, () => keyId) });
      await first.close();
      const before = await cluster.thsmJson<{ keys: unknown }>("status");

      const logged = new Map<string, number>();
      for (const name of [...nodes, "pkcs11d"]) logged.set(name, (await cluster.log(name)).length);
      for (const node of nodes) {
        const file = join(cluster.dir, "nodes", node, "data", "keys.snapshot");
        await until(`${node} has a snapshot`, () => existsSync(file));
        await cluster.kill(node);
        await cluster.startNode(node);
      }
      await cluster.kill("pkcs11d");
      await cluster.startDaemon();
      for (const name of [...nodes, "pkcs11d"]) {
        const hasLoaded = async (): Promise<boolean> =>
          (await cluster.log(name)).includes("snapshot-loaded", logged.get(name));
        await until(`${name} starts from its snapshot`, hasLoaded);
      }

      // After a replay of so many events, status would have saved a snapshot of its own.
      for (const config of ["client/client.toml", "nodes/n1/node.toml"]) {
        const cache = cluster.path("empty-cache");
        await rm(join(cluster.dir, "client/status.c1.snapshot"), { force: true });
        const env = { ...cluster.env, XDG_CACHE_HOME: cache };
        const status = ["--json", "--config", join(cluster.dir, config), "status"];
        const { stdout } = await run(process.execPath, [thsmProgram, ...status], { env });
        expect(JSON.parse(String(stdout)).keys, config).to.deep.equal(before.keys);
        const files = await readdir(cluster.dir, { recursive: true });
        const cached = await readdir(cache, { recursive: true }).catch(() => []);
        expect([...files, ...cached].join(), config).to.not.match(/status\.(c1|n1)\./);
      }

      const events: unknown[] = [];
      const info = ({ event }: { event?: unknown }): number => events.push(event);
      const again = await cluster.client({ ...silentLogger, info });
      await sign(again);
      expect(events).to.include("snapshot-loaded");
      const [refreshed] = await again.refreshKeys({ keyIds: [keyId] });
      await again.close();
      expect(refreshed).to.deep.equal({ keyId, epoch: 21, pending: [], unconfirmed: [] });
      expect((await cluster.thsmJson<{ keys: unknown }>("status")).keys).to.deep.equal(before.keys);
      const { code, text } = await cluster.thsm("audit", "verify");
      expect(code, text).to.equal(0);
    },
  );

  step("stays unchanged if a clone of a node takes part in the refresh", async () => {
    const { epoch } = await now();
    const pid = await cluster.pidOf("n3");
    process.kill(pid, "SIGSTOP");
    const { running, found } = await beginRefresh(["n2"]);
    const ready = found.get("n2");
    const identity = await identityOf("n3");
    await actAs("n3", async (connection) => {
      const subject = formatSubject({ kind: "key", key: key.keyId });
      const copy = signMessage(identity, "THSM_KEY", subject, { ...ready, node: "n3" });
      await connection.request(subject, copy.payload, {
        headers: messageHeaders(copy),
        timeout: 60_000,
      });
    });
    process.kill(pid, "SIGCONT");
    await running;
    const ends = (await client.keys("dns")).find(({ keyId }) => keyId === key.keyId);
    expect(ends?.epoch).to.be.within(epoch, epoch + 3);
    await until("n3 says so", async () =>
      (await cluster.log("n3")).includes('"event":"somebody-speaks-in-this-node-s-name"'),
    );
  });
});
