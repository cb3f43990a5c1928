/** @module Rosters on real nodes. The NATS server has no agent and admits every login, as a compromised one would. */
import { createHash, verify } from "node:crypto";
import { readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { parse, stringify } from "smol-toml";
import { exportCertificate } from "../../../src/audit/certificate/certificate.js";
import { verifyCertificate } from "../../../src/audit/certificate/verify.js";
import {
  connect,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
} from "../../../src/client/index.js";
import { readCluster, type Cluster, type Role } from "../../../src/identity/cluster.js";
import { codeOfHash, proposalFor, proposalHash } from "../../../src/identity/roster-change.js";
import { acceptHistory } from "../../../src/node/storage/history-check.js";
import { signClusterEvent } from "../../../src/streams/wire/cluster-events.js";
import { signMessage, type SignedMessage } from "../../../src/streams/wire/envelope.js";
import { provision } from "../../../src/streams/layout/provision.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { keySubject } from "../../../src/streams/wire/subjects.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { nodeNames, startCluster, testLimits, type TestCluster } from "../../support/cluster.js";
import { eventually } from "../../support/eventually.js";
import { stepOf, type Change } from "../../support/rosters.js";
import { procedure } from "../../support/steps.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";
import { runThsm, succeedThsm } from "../../support/commands.js";

describe("a cluster with a roster", function () {
  this.timeout(300_000);
  const step = procedure();
  const nodes = new Map<string, NodeProcess>();
  const clients: HsmClient[] = [];
  let rig: TestCluster, alice: HsmClient, key: KeyInfo;

  const configOf = (name: string): string => join(rig.dir, `${name}.toml`);
  const viewOf = (name: string): Promise<Cluster> => readCluster(configOf(`${name}-cluster`));
  const thsm = (...words: string[]) => runThsm(words);
  const approve = (node: string, ...flags: string[]) =>
    thsm("node", "approve", "--config", configOf(node), ...flags);
  const status = async (): Promise<string> => (await thsm("status", "--as", configOf("op"))).text;
  const shares = (node: string): Promise<string[]> =>
    readdir(join(rig.dir, `data-${node}`, "keys"));
  const steps = async (): Promise<object[]> =>
    (await viewOf("n1")).rosters.flatMap((one) => one.step ?? []);

  /** Gives a member its own cluster.toml. Roster 1 has n1, n2, n3 and alice. */
  async function install(name: string, change: readonly object[] = []): Promise<string> {
    const file = parse(await readFile(configOf("cluster"), "utf8")) as Record<string, object[]>;
    const first = {
      node: file["node"]!.slice(0, 3),
      client: file["client"]!.slice(0, 1),
      token: [{ name: "zones", clients: ["alice"] }],
    };
    await writeFile(
      configOf(`${name}-cluster`),
      stringify({ ...file, ...first, roster: { quorum: 2, change } }),
    );
    const config = await (nodeNames.includes(name)
      ? rig.configure(name, "destroyDelayDays = 7")
      : rig.clientConfig(name));
    await writeFile(
      config,
      (await readFile(config, "utf8")).replace('"cluster.toml"', `"${name}-cluster.toml"`),
    );
    return config;
  }

  async function start(node: string): Promise<void> {
    await nodes.get(node)?.kill();
    nodes.set(node, await startServing(configOf(node)));
  }

  async function open(name: string): Promise<HsmClient> {
    clients.push(await connect({ configFile: configOf(name), followsReplacements: true }));
    return clients.at(-1)!;
  }

  function adding(role: Role, name: string, destroyDelayDays = 7): Change {
    const { identity, login } = rig.cluster.find(role, name)!;
    return {
      add: [{ role, name, identity: identity.text, login }],
      settings: { destroyDelayDays, keys: {} },
    };
  }

  async function publish(message: SignedMessage): Promise<void> {
    await (
      await rig.connect("op")
    ).request(message.subject, message.payload, {
      headers: messageHeaders(message),
      timeout: 30_000,
    });
  }

  /** Returns the code, once every console shows the proposal. */
  async function propose(change: Change): Promise<string> {
    const roster = (await viewOf("n1")).roster!;
    const proposal = proposalFor(roster, change);
    await publish(
      signClusterEvent(rig.key("op"), { type: "roster-proposed", operator: "op", proposal }),
    );
    for (const { name } of roster.parties) {
      const shown = join(rig.dir, `data-${name}`, "console", "roster.json");
      await eventually(`the console of ${name}`, async () =>
        (await readFile(shown, "utf8")).includes(proposalHash(proposal)),
      );
    }
    return codeOfHash(proposalHash(proposal));
  }

  async function adopt(code: string, ...approvers: string[]): Promise<void> {
    for (const outcome of await Promise.all(
      approvers.map((node) => approve(node, "--code", code, "--confirm")),
    )) {
      expect(outcome.code, outcome.text).to.equal(0);
    }
    for (const name of [...nodes.keys(), "alice"]) {
      await eventually(
        `the roster on ${name}`,
        async () => codeOfHash((await viewOf(name)).roster!.hash) === code,
      );
    }
  }

  async function expectSigning(client: HsmClient): Promise<void> {
    const session = await client.openSession("zones", "test");
    const data = createHash("sha256").update("text").digest();
    const signature = await session.sign({
      keyId: key.keyId,
      encoding: "ecdsa",
      hash: "sha256",
      data,
    });
    await session.close();
    expect(
      verify(
        "sha256",
        Buffer.from("text"),
        { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" },
        signature,
      ),
    ).to.equal(true);
  }

  before(async () => {
    rig = await startCluster({ keys: [] });
    for (const name of ["n1", "n2", "n3", "alice", "op", "aud"]) await install(name);
    await Promise.all(["n1", "n2", "n3"].map(start));
    alice = await open("alice");
    key = await alice.generateKey({ token: "zones", label: "ksk", algorithm: "p256" });
  });
  after(async () => {
    for (const client of clients) await client.close();
    for (const node of nodes.values()) await node.kill();
    await rig.stop();
  });

  step(
    "approves no roster change without the right code and a confirmation, or if the change weakens the settings",
    async () => {
      const weak = await propose({ ...adding("node", "n5", 0), replaces: "n2" });
      const code = await propose({ retire: ["aud"] });
      const [listed, json, ...refused] = await Promise.all([
        approve("n1"),
        approve("n1", "--json"),
        approve("n1", "--code", weak, "--confirm"),
        approve("n1", "--code", code.slice(0, -5), "--confirm"),
        approve("n1", "--code", code),
      ]);
      expect(listed.text).to.include("auditor aud").and.include("REFUSED");
      for (const { text } of [listed, json])
        expect(text.replaceAll(" ", "")).to.not.include(code.replaceAll(" ", "").slice(0, 12));
      for (const { text } of refused) expect(text).to.include("nothing was approved");
      expect(await readdir(join(rig.dir, "data-n1", "console"))).to.have.members([
        "roster.json",
        "state.json",
      ]);
    },
  );

  step(
    "moves an n-of-n key to a replacement node once the replaced node's administrator has also approved",
    async () => {
      const loginUntil = new Date(Date.now() + 86_400_000).toISOString();
      const code = await propose({ ...adding("node", "n4"), replaces: "n2", loginUntil });
      await approve("n1", "--code", code, "--confirm");
      await eventually("one approval", async () => (await status()).includes("1 of 2 approvals"));
      await adopt(code, "n3");
      await install("n4", await steps());
      await start("n4");
      await eventually(
        "the request",
        async () =>
          /^SIGNING WORKS.*from n2 to n4.*2 of 3 nodes have approved/s.test(await status()),
        60_000,
      );
      await expectSigning(alice);
      expect(await shares("n4")).to.deep.equal([]);
      await adopt(code, "n2");
      await eventually("the erasure on n2", async () => (await shares("n2")).length === 0, 120_000);
      await nodes.get("n2")!.kill();
      nodes.delete("n2");
      await expectSigning(alice);
    },
  );

  step(
    "lets a newly added client sign and generate a key at once, and the key's certificate stays valid after that client is retired",
    async () => {
      await adopt(
        await propose({
          ...adding("client", "bob"),
          tokens: [{ name: "zones", clients: ["alice", "bob"] }],
        }),
        "n1",
        "n4",
      );
      await install("bob", await steps());
      const bob = await open("bob");
      await expectSigning(bob);
      const { keyId } = await bob.generateKey({
        token: "zones",
        label: "zsk",
        algorithm: "ed25519",
      });
      await alice.letKeyGo(key.keyId, new Date(Date.now() + 86_400_000));
      await bob.keepKey(key.keyId);
      await adopt(await propose({ retire: ["bob"] }), "n3", "n4");
      await eventually("the end of bob's token", () => bob.tokens.length === 0);
      await bob.close();
      const certificate = await exportCertificate(configOf("alice"), keyId);
      expect(verifyCertificate(await viewOf("n1"), certificate).dealing.parties).to.deep.equal([
        "n1",
        "n3",
        "n4",
      ]);
    },
  );

  step(
    "can be audited by an auditor that has only the first roster, also from an export",
    async () => {
      const auditor = ["--as", configOf("aud")];
      await rig.settled();
      await succeedThsm(["audit", "export", join(rig.dir, "export"), ...auditor]);
      for (const source of [["--offline", join(rig.dir, "export")], []]) {
        for (const file of await readdir(rig.dir))
          if (file.startsWith("aud-cluster.roster")) await rm(join(rig.dir, file));
        const { code, text } = await thsm(
          "audit",
          "verify",
          "--notes",
          "--jobs",
          "2",
          ...auditor,
          ...source,
        );
        expect(code, text).to.equal(0);
        expect(text).to.include("GRANTS client bob").and.include("retires client bob");
      }
    },
  );

  step(
    "applies a manual roster change only on the hosts where it is installed, and reports the change",
    async () => {
      const change = [
        ...(await steps()),
        stepOf((await viewOf("n1")).roster!, {
          byHand: true,
          tokens: [{ name: "spare", clients: ["alice"] }],
        }),
      ];
      const audit = async (): Promise<string> =>
        (await thsm("audit", "verify", "--notes", "--as", configOf("aud"))).text;
      for (const name of ["n1", "op"]) await install(name, change);
      await start("n1");
      await eventually("the finding", async () => (await audit()).includes("AUDIT_ROSTER_INVALID"));
      await eventually("the warning", async () =>
        (await status()).includes("node n3 is still at roster 4, not 5"),
      );
      expect(alice.tokens).to.deep.equal(["zones"]);
      for (const name of ["n3", "n4", "alice", "aud"]) await install(name, change);
      await Promise.all(["n3", "n4"].map(start));
      await eventually("a quorum", async () => (await audit()).includes("AUDIT_ROSTER_BY_HAND"));
      expect(await audit()).to.not.include("AUDIT_ROSTER_INVALID");
    },
  );

  step(
    "keeps a key despite a retired client's backdated destruction, also after the lost NATS store is recovered",
    async () => {
      const subject = keySubject(key.keyId);
      const first = await new StreamReader(await rig.connect("op")).nextEntry("THSM_KEY", subject);
      const proposal = first && "message" in first && first.message.hash;
      await publish(
        signMessage(rig.key("bob"), "THSM_KEY", subject, {
          version: 1,
          type: "destroyed",
          key: key.keyId,
          client: "bob",
          proposal,
          time: key.createdAt,
        }),
      );
      const logs = [...nodes.keys()].map((node) =>
        join(rig.dir, `data-${node}`, "THSM_KEY.ndjson"),
      );
      for (const log of logs)
        await eventually("the key log", async () =>
          (await readFile(log, "utf8")).includes("destroyed"),
        );
      await alice.close();
      for (const node of nodes.values()) await node.kill();
      await rig.server.kill();
      await rm(join(rig.dir, "store-0/jetstream"), { recursive: true });
      await rig.server.restart();
      await provision(await rig.connect("provisioner"), testLimits, nodeNames, 1);
      await succeedThsm(["cluster", "recover", "--as", configOf("op"), ...logs]);
      for (const node of nodes.keys()) await acceptHistory(join(rig.dir, `data-${node}`));
      await Promise.all([...nodes.keys()].map(start));
      alice = await open("alice");
      expect((await alice.keys("zones")).map(({ label, ends }) => [label, ends])).to.deep.equal([
        ["ksk", undefined],
        ["zsk", undefined],
      ]);
      await expectSigning(alice);
    },
  );
});
