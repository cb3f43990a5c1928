/** @module Nodes die with their disks and are replaced, one after the other, and whoever signs notices nothing. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { openLive, tailHistory } from "../../../src/audit/index.js";
import { auditorConfigOf } from "../../../src/admin/dev/cluster.js";
import type { HsmClient, KeyInfo, RedealResult, RedealWish } from "../../../src/client/index.js";
import { toHex } from "../../../src/base/util/encoding.js";
import { listenForShares } from "../../../src/streams/channels/share-channel.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { formatSubject } from "../../../src/streams/wire/subjects.js";
import { silentLogger } from "../../../src/base/log.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditOf } from "../../support/history.js";
import { addNodes, configOf, destroyNode, sayAt, shownAt } from "../../support/new-nodes.js";
import { buildApplication, SignLoop } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { procedure } from "../../support/steps.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";

describe("a key that is redealt to other nodes", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;
  let loop: SignLoop;

  before(async () => {
    cluster = await TestCluster.start();
    // Longer than a busy machine takes to start a daemon.
    cluster.env["THSM_PKCS11_TIMEOUT"] = "120";
    const first = await cluster.client();
    try {
      key = await first.generateKey({ token: "dns", label: "zsk", modulusBits: 1024 });
      const program = await buildApplication(cluster, "sign-loop");
      loop = new SignLoop(cluster, program, key, 1_000_000, "signatures", { pauseMs: 600 });
      await until("it signs", () => loop.count > 0);
      for (const algorithm of ["ed25519", "p256"] as const) {
        await first.generateKey({ token: "dns", label: "e", algorithm });
      }
    } finally {
      await first.close();
    }
    await addNodes(cluster, ["n6", "n7", "n8"]);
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
  const redeal = async (
    wish: Omit<RedealWish, "keyId">,
    approving: readonly string[],
    lost: readonly string[] = [],
  ): Promise<RedealResult | undefined> => {
    const wishes = [{ keyId: key.keyId, ...wish }];
    const reason = `to ${wish.nodes.join()}`;
    const running = client.redealKeys({
      wishes,
      lost,
      reason,
      usesDealer: true,
      timeoutMs: 120_000,
    });
    for (const node of approving) await sayAt(configOf(cluster, node), reason);
    return (await running)[0];
  };
  /** Whoever signs meanwhile has gone on, by the same key. */
  const expectSigning = async (): Promise<void> => {
    await loop.signs(21);
    expect(loop.said).to.equal("");
    expect(toHex((await now()).modulus)).to.equal(toHex(key.modulus));
  };

  const step = procedure();

  step("has its redeal approved with commands on the nodes' consoles", async () => {
    const elliptic = (await client.keys("dns")).filter(({ label }) => label === "e");
    const mistyped = await cluster.thsm("key", "move", "n0", "n6");
    expect(mistyped.code).to.equal(2);
    expect(mistyped.text).to.contain(
      "node n0 holds no share of any key of this client's tokens (ERR_UNKNOWN_KEY)",
    );
    await destroyNode(cluster, "n2");
    let screen = "";
    const onScreen = (text: string): void => void (screen += text);
    const replacing = cluster.thsmOnScreen(onScreen, "key", "move", "n2", "n6", "--lost");
    const fingerprint = (): string | undefined =>
      /administrators of .*: ([0-9a-f ]{39})/.exec(screen)?.[1];
    await until("the fingerprint is shown", () => fingerprint() !== undefined);
    for (const node of ["n1", "n3", "n4"]) {
      await shownAt(configOf(cluster, node), "n6 in place of n2");
      const console = ["--config", configOf(cluster, node), "node"];
      const asked = await cluster.thsm(...console, "approve");
      expect(asked.text).to.match(/leaves +n2 \(lost: its share cannot be erased\)/);
      expect(asked.text).to.match(/joins +n6, identity [0-9a-f]{4} /);
      const hashes = asked.text.match(/^[0-9a-f]{64}/gm) ?? [];
      expect(hashes).to.have.length(3);
      const [hash = ""] = hashes;
      const approve = [...console, "approve", "--kind", "redeal", "--confirm", "--code"];
      expect((await cluster.thsm(...approve, hash)).text).to.include("nothing was approved");
      expect(asked.text).to.not.include(fingerprint());
      const said = await cluster.thsm(...approve, fingerprint() ?? "");
      expect(said.text).to.include(`approved by node ${node}
`);
    }
    const { code, text } = await replacing;
    expect(code, text).to.equal(0);
    expect(text).to.match(
      /now signs with 3 of n1, n6, n3, n4, n5 \(epoch 1\); the remaining nodes have erased their older shares; lost nodes never erased theirs \(n2\); these shares are too few/,
    );
    // One line for each of RSA, Ed25519 and P-256.
    expect(text.match(/the remaining nodes have erased their older shares/g)).to.have.length(3);
    await expectSigning();
    expect(elliptic).to.have.length(2);
    for (const { keyId, point } of elliptic) {
      const same = (await client.keys("dns")).find((one) => one.keyId === keyId);
      expect(same).to.deep.include({ point, epoch: 1 });
      const signed = await cluster.thsm("sign", "--key", keyId, `${cluster.dir}/plan.toml`);
      expect(signed.code, signed.text).to.equal(0);
    }
  });

  step(
    "keeps signing while its nodes, including the original ones, are replaced one by one",
    async () => {
      await destroyNode(cluster, "n4");
      const second = ["n1", "n6", "n3", "n7", "n5"];
      await redeal({ nodes: second, threshold: 3 }, ["n1", "n6", "n3"], ["n4"]);
      await expectSigning();
      // This one was only taken for lost.
      await cluster.kill("n1");
      const third = ["n8", "n6", "n3", "n7", "n5"];
      const result = await redeal({ nodes: third, threshold: 3 }, ["n6", "n7", "n5"], ["n1"]);
      expect(result).to.deep.include({ epoch: 3, nodes: third, pending: [] });
      const sharesOnN1 = (): string[] =>
        readdirSync(join(cluster.dir, "nodes/n1/data/keys")).filter((name) =>
          name.startsWith(key.keyId),
        );
      expect(sharesOnN1()).to.have.length(1);
      await cluster.startNode("n1");
      await until("n1 erases its old share", () => sharesOnN1().length === 0);
      await expectSigning();
    },
  );

  /** What who may write to THSM_KEY can say of a node's operator, without that node's identity. */
  const sayInItsName = async (node: string, reason: string): Promise<void> => {
    const { hash: proposal } = await shownAt(configOf(cluster, node), reason);
    const servers = (await readCluster(`${cluster.dir}/client/cluster.toml`)).servers;
    const identity = await readIdentityFile(`${cluster.dir}/client/identity.json`);
    const { key: own } = await identity.open(cluster.pin);
    const loginFile = `${cluster.dir}/client/login.nk`;
    const options = { servers, name: "c1", loginFile, log: silentLogger, timeoutMs: 60_000 };
    const connection = await connectNats(options);
    try {
      const subject = formatSubject({ kind: "key", key: key.keyId });
      for (const type of ["redeal-approved", "redeal-released"]) {
        const time = new Date().toISOString();
        const chain = { n: 1_000_000, prev: "0".repeat(64) };
        const body = { version: 1, type, key: key.keyId, node, proposal, time, ...chain };
        const message = signMessage(own, "THSM_KEY", subject, body);
        const headers = messageHeaders(message);
        await connection.request(subject, message.payload, { headers, timeout: 60_000 });
      }
    } finally {
      await connection.close();
    }
  };

  step(
    "has no share released to the dealer without k approvals on consoles, for a request other than the approved one, or after a rejection",
    async () => {
      const members = await readCluster(`${cluster.dir}/client/cluster.toml`);
      const connection = await connectNats({
        servers: members.servers,
        name: "auditor",
        loginFile: `${cluster.dir}/auditor/login.nk`,
        log: silentLogger,
        timeoutMs: 60_000,
      });
      const given: string[] = [];
      listenForShares(
        { route: "released" },
        { cluster: members, connection, onShare: ({ node }) => given.push(node) },
      );
      const nodes = ["n8", "n6", "n3"];
      const wishes = [{ keyId: key.keyId, nodes, threshold: 3 }];
      try {
        const ending = new AbortController();
        const left = client.redealKeys({
          wishes,
          usesDealer: true,
          reason: "left alone",
          signal: ending.signal,
        });
        left.catch(() => undefined);
        for (const node of ["n8", "n6"]) await sayAt(configOf(cluster, node), "left alone");
        await sayInItsName("n3", "left alone");
        await until(
          "two approve",
          async () => (await shownAt(configOf(cluster, "n3"), "left alone")).approved.length === 2,
        );
        ending.abort();
        expect(await left.then(() => "", String)).to.match(/the redeal was cancelled/);

        const refused = client.redealKeys({ wishes, usesDealer: true, reason: "refused" });
        await sayAt(configOf(cluster, "n3"), "refused");
        await sayAt(configOf(cluster, "n5"), "refused", "reject");
        const [result] = await refused;
        expect(result?.failure).to.equal("the administrator of n5 refused it");
        expect(result?.epoch).to.equal(3);
        expect(given).to.deep.equal([]);
      } finally {
        await connection.close();
      }
      await expectSigning();
    },
  );

  step("gets a lower threshold if all its holders approve", async () => {
    const wish = { nodes: ["n8", "n6", "n3"], threshold: 2 };
    const result = await redeal(wish, ["n8", "n6", "n3", "n7", "n5"]);
    expect(result).to.deep.include({ threshold: 2, pending: [] });
    await expectSigning();
  });

  step(
    "leaves a clean audit log, in which the audit recombines every signature from its shares",
    async () => {
      loop.child.kill();
      await loop.end();
      expect(loop.wrong).to.deep.equal([]);
      await client.close();
      const { findings, summary } = await auditOf(cluster);
      const wrong = findings.filter(({ severity }) => severity === "finding");
      // What a client said in a node's name.
      expect(wrong.map(({ code }) => code)).to.deep.equal(Array(2).fill("AUDIT_UNKNOWN_SENDER"));
      expect(summary.signaturesRecombined).to.be.at.least(loop.count);
      expect(summary.keys).to.equal(3);
    },
  );

  step(
    "has an audit log that shows who requested, approved, refused and dealt each redeal, and which nodes erased shares",
    async () => {
      const untold = new Set([
        "c1: requests a redeal, 2 of n8,n6,n3",
        "n7: its administrator APPROVES the redeal",
        "n5: its administrator REJECTS the redeal",
        "c1: publishes the public record of the redeal, 2 of n8,n6,n3, epoch 4",
        "n7: share erased",
      ]);
      const live = await openLive(auditorConfigOf(cluster.dir));
      const options = { last: 10_000, signal: AbortSignal.timeout(120_000) };
      for await (const line of tailHistory(live.connection, live.cluster, options)) {
        untold.delete(`${line.node ?? line.client}: ${line.text.split(":")[0]}`);
        if (untold.size === 0) break;
      }
      await live.connection.close();
      expect([...untold]).to.deep.equal([]);
    },
  );
});
