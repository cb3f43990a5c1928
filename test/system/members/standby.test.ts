/** @module Two name servers with one token: what a program of one destroys, the other still needs. */
import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import { silentLogger } from "../../../src/base/log.js";
import { connectNats } from "../../../src/streams/connection/connection.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { formatSubject } from "../../../src/streams/wire/subjects.js";
import { evidenceLogger } from "../../support/evidence.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { run, type Outcome } from "../../support/run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { approveAll, configOf, sayAt } from "../../support/new-nodes.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { signText } from "../../support/sign-text.js";
import { until } from "../../support/until.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { withoutReceipts } from "../../support/history.js";
import { messageHeaders } from "../../../src/streams/connection/headers.js";

const data = createHash("sha256").update("what to sign").digest();

describe("a token that two name servers share", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let standby: HsmClient;

  before(async () => {
    let at = "";
    const prepare = async (created: TestCluster): Promise<void> => {
      at = await addSecondClient(created, "dns");
      await writeSecondConfig(created, at);
    };
    cluster = await TestCluster.start({ parties: 3, threshold: 2, prepare });
    standby = await connect({ configFile: join(at, "client.toml"), log: evidenceLogger("client") });
  });
  after(async () => {
    await standby.close();
    await cluster.close();
  });

  /** As knotd of the first one: pkcs11-tool, through module and daemon. */
  const tool = (...parameters: string[]): Promise<Outcome> => {
    const all = ["--module", cluster.module, "--login", "--pin", cluster.pin, ...parameters];
    return run("pkcs11-tool", all, { env: cluster.env });
  };
  const sign = async (keyId: string): Promise<number> => {
    const session = await standby.openSession("dns", "standby");
    try {
      return (await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data })).length;
    } finally {
      await session.close();
    }
  };

  it("keeps a key that one server destroys usable by the other, until the deletion is cancelled or takes effect", async () => {
    await cluster.startDaemon();
    const made = ["--label", "zsk", "--bits", "1024", "--id", "0a"];
    const { keyId } = await cluster.thsmJson<{ keyId: string }>("key", "generate", ...made);
    const isThere = async (): Promise<boolean> =>
      (await standby.keys("dns")).some((key) => key.keyId === keyId);
    expect(await isThere()).to.equal(true);
    const destroyed = await tool("--delete-object", "--type", "privkey", "--id", "0a");
    expect(destroyed.code, destroyed.text).to.equal(0);
    expect((await tool("--list-objects")).text).to.not.include("zsk");
    expect(await sign(keyId)).to.equal(128);
    const listed = await cluster.thsm("key", "list");
    expect(listed.text).to.match(
      /destroyed by an application of c1; other clients can use it until 20.*thsm key keep/,
    );

    const kept = await cluster.thsm("key", "keep", "zsk");
    expect(kept.text).to.include("is cancelled, and c1 can use it again");
    expect((await tool("--list-objects")).text).to.include("zsk");

    // Its end is by the clocks of the nodes, and any client's to see to.
    await standby.letKeyGo(keyId, new Date(Date.now() + 3_600_000));
    expect(await sign(keyId)).to.equal(128);
    // The earliest end counts.
    const ends = new Date(Date.now() + 1000);
    await standby.letKeyGo(keyId, ends);
    await until("the key is destroyed", async () => !(await isThere()));
    expect(Date.now()).to.be.at.least(ends.getTime());
    const { findings } = await cluster.thsmJson<{ findings: { code: string }[] }>(
      "audit",
      "verify",
    );
    // Both clients destroy a key that is due, so both may do it at the same moment.
    const others = findings.filter(({ code }) => code !== "AUDIT_KEY_EVENT_REPEATED");
    expect(withoutReceipts(others)).to.deep.equal([]);
  });

  it("cancels the deletion of a key with which the other server's daemon signs, and pages until somebody keeps the key", async () => {
    await cluster.startDaemon();
    const made = { token: "dns", algorithm: "p256", label: "ksk", id: Uint8Array.of(11) } as const;
    const { keyId } = await standby.generateKey(made);
    const isScheduled = async (): Promise<boolean> =>
      (await standby.keys("dns")).some((key) => key.keyId === keyId && key.letGo !== undefined);
    const paged = async (): Promise<string[]> =>
      (await clusterStatus(cluster.env["THSM_CONFIG"]!)).findings.flatMap(({ code, keys = [] }) =>
        code === "key-destroyed" ? keys : [],
      );
    await standby.letKeyGo(keyId, new Date(Date.now() + 3_600_000));
    await until("the daemon has read the deletion", async () => {
      await writeFile(cluster.path("data"), data);
      const files = ["--input-file", cluster.path("data"), "--output-file", cluster.path("sig")];
      const { code, text } = await tool("--sign", "--mechanism", "ECDSA", "--id", "0b", ...files);
      expect(code, text).to.equal(0);
      return !(await isScheduled());
    });
    expect(await paged()).to.deep.equal([keyId]);
    await standby.keepKey(keyId);
    expect(await paged()).to.deep.equal([]);
  });

  it("redeals and refreshes keys while the other name server is down, which then signs with the new shares", async () => {
    const approving = new AbortController();
    const [refreshed, redealt] = [
      await standby.generateKey({ token: "dns", modulusBits: 1024, label: "refreshed" }),
      await standby.generateKey({ token: "dns", algorithm: "ed25519", label: "redealt" }),
    ];
    const wishes = [{ keyId: redealt.keyId, nodes: redealt.parties, threshold: 2 }];
    const failures = (): Promise<(string | undefined)[]> =>
      Promise.all(
        [
          standby.refreshKeys({ keyIds: [refreshed.keyId] }),
          standby.redealKeys({ wishes, reason: "new shares" }),
        ].map((one) => one.then(([result]) => result?.failure, String)),
      );
    await cluster.processes.stop("pkcs11d");
    void approveAll(cluster, redealt.parties, approving.signal);
    const failed = await failures().finally(() => approving.abort());
    expect(failed).to.deep.equal([undefined, undefined]);
    const first = await cluster.client();
    try {
      const session = await first.openSession("dns", "follower");
      for (const key of [refreshed, redealt]) await signText(session, key, "with new shares");
    } finally {
      await first.close();
    }
  });

  it("refreshes a key once if both servers find it due at the same time", async () => {
    const first = await cluster.client();
    try {
      const { keyId } = await first.generateKey({
        token: "dns",
        label: "due",
        algorithm: "ed25519",
      });
      await until("c2 lists the key", async () =>
        (await standby.keys("dns")).some((key) => key.keyId === keyId),
      );
      const results = await Promise.all(
        [first, standby].map((one) => one.refreshKeys({ keyIds: [keyId], isScheduled: true })),
      );
      expect(Math.max(...results.flat().map(({ epoch }) => epoch))).to.equal(1);
    } finally {
      await first.close();
    }
  });

  it("lets the second name server use a key of the first, if all of the key's nodes approve", async () => {
    const options = ["--label", "of-c1", "--bits", "1024", "--client", "c1"];
    const { keyId } = await cluster.thsmJson<{ keyId: string }>("key", "generate", ...options);
    await until("c2 lists the key", async () =>
      (await standby.keys("dns")).some((key) => key.keyId === keyId),
    );
    await failure(sign(keyId), "ERR_REFUSED_BY_POLICY");
    const config = ["--config", join(cluster.dir, "client2", "client.toml")];
    const terms = ["--dealer", "--client", "c2", "--reason", "c1 is lost"];
    const [{ code, text }] = await Promise.all([
      cluster.thsm(...config, "key", "redeal", keyId, ...terms),
      ...["n1", "n2", "n3"].map((node) => sayAt(configOf(cluster, node), "c1 is lost")),
    ]);
    expect(code, text).to.equal(0);
    await until("c2 has read the new dealing", async () =>
      (await standby.keys("dns")).some((key) => key.keyId === keyId && key.epoch === 1),
    );
    expect(await sign(keyId)).to.equal(128);
    const former = await cluster.thsm("sign", "--key", keyId, join(cluster.dir, "plan.toml"));
    expect(former.text).to.include("ERR_REFUSED_BY_POLICY");
  });

  it("cancels a redeal if someone with the client's identity publishes a competing request, and advises retiring the client", async () => {
    const options = { token: "dns", algorithm: "ed25519", label: "wanted" } as const;
    const { keyId, parties } = await standby.generateKey(options);
    const wishes = [{ keyId, nodes: parties }];
    const redeal = standby.redealKeys({ wishes, reason: "honest" });
    const cancelled = failure(redeal, "ERR_CONFLICT");
    const honest = await eventually("the honest request", async () =>
      (await storedBodies(cluster, "THSM_KEY", "reshare-proposed")).find(
        ({ key }) => key === keyId,
      ),
    );

    const at = join(cluster.dir, "client2");
    const identity = (await readIdentityFile(join(at, "identity.json"))).openUnprotected();
    const subject = formatSubject({ kind: "key", key: keyId });
    const second = signMessage(identity, "THSM_KEY", subject, {
      ...honest,
      messageHash: undefined,
      reason: "copy",
    });
    const { servers } = await readCluster(join(cluster.dir, "client", "cluster.toml"));
    const loginFile = join(at, "login.nk");
    const copy = await connectNats({ servers, name: "c2", loginFile, log: silentLogger });
    try {
      const headers = messageHeaders(second);
      await copy.request(subject, second.payload, { headers, timeout: 60_000 });
    } finally {
      await copy.close();
    }
    expect((await cancelled).message).to.include("thsm cluster change --retire c2");
  });
});
