/**
 * @module Nodes and the broker die again and again under load: every signature right, history clean. And the NATS store
 * is lost or put back: the keys sign again.
 */
import { createHash, randomInt, verify, type KeyObject } from "node:crypto";
import { cp, rm, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import type { RecoveredKeys } from "../../../src/audit/index.js";
import type { HsmClient, KeyInfo, SigningSession } from "../../../src/client/index.js";
import { describeError } from "../../../src/base/errors.js";
import { acceptHistory } from "../../../src/node/storage/history-check.js";
import { segmentPath } from "../../../src/streams/files/journal-segments.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { procedure } from "../../support/steps.js";
import { approveAll, startServing } from "../../support/new-nodes.js";
import { publicKeyOf } from "../../support/sign-loop.js";
import { until } from "../../support/until.js";
import { isSlow, runsAll } from "../../support/slow.js";
import { smallZone } from "../../support/small-zone.js";
import { needs, slow } from "../../support/needs.js";

const rounds = isSlow ? 50 : runsAll ? 6 : 3;
const inFlight = 6;

describe("a cluster under load", function () {
  this.timeout(rounds * 60_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    client = await cluster.client();
    key = await client.generateKey({ token: "dns", label: "load", modulusBits: 1024 });
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  /** Signs without a pause while `chaos` happens, which can wait for calls that begin from then on. */
  async function load(chaos: (signsOn: () => Promise<void>) => Promise<void>): Promise<void> {
    const session = await client.openSession("dns", "load");
    const publicKey = publicKeyOf(key);
    const failures: string[] = [];
    const over = new AbortController();
    let signatures = 0;
    const worker = async (name: number): Promise<void> => {
      for (let i = 0; !over.signal.aborted; i++) {
        const failure = await signOne(session, publicKey, `${name} ${i} ${rounds}`);
        if (failure === undefined) signatures++;
        else failures.push(failure);
        // A modest load: the machine has other things to do.
        await sleep(isSlow ? 10 : 60);
      }
    };
    const workers = Array.from({ length: inFlight }, (_, name) => worker(name));
    const signsOn = async (): Promise<void> => {
      const begun = signatures + inFlight;
      await until("further calls have their signatures", () => signatures > begun);
    };
    try {
      await chaos(signsOn);
      await signsOn();
    } finally {
      over.abort();
      await Promise.all(workers);
      await session.close();
    }
    expect(failures).to.deep.equal([]);
  }

  async function signOne(
    session: SigningSession,
    publicKey: KeyObject,
    text: string,
  ): Promise<string | undefined> {
    const data = createHash("sha256").update(text).digest();
    const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
    try {
      const signature = await session.sign(input, { timeoutMs: 60_000 });
      return verify("sha256", Buffer.from(text), publicKey, signature)
        ? undefined
        : `wrong signature of ${text}`;
    } catch (error) {
      return describeError(error);
    }
  }

  async function expectCleanHistory(): Promise<void> {
    const { code, text } = await cluster.thsm("audit", "verify", "--notes");
    expect(code, text).to.equal(0);
  }

  it(`keeps signing while nodes are killed, ${rounds} times`, async () => {
    await load(async (signsOn) => {
      for (let round = 0; round < rounds; round++) {
        const node = `n${(round % 3) + 1}`;
        await sleep(randomInt(50, 600));
        await cluster.kill(node);
        await signsOn();
        // Until it is back: on a slow machine the next ones would die before, and no quorum live.
        await cluster.up();
      }
    });
    await expectCleanHistory();
  });

  it("keeps signing after the NATS server was killed, three times", async () => {
    await load(async () => {
      for (let round = 0; round < 3; round++) {
        await sleep(randomInt(200, 1000));
        await cluster.kill("nats");
        await sleep(randomInt(0, 1000));
        await cluster.up();
      }
    });
    await expectCleanHistory();
  });

  it("keeps signing when all nodes and the NATS server are killed at once", async () => {
    await load(async (signsOn) => {
      await signsOn();
      await Promise.all(["n1", "n2", "n3", "nats"].map((name) => cluster.kill(name)));
      await cluster.up();
    });
    await expectCleanHistory();
  });

  needs(slow).it(
    "signs after most nodes have lost their marker file and their oldest journal file, for which thsm doctor advises no replacement",
    async () => {
      for (const node of ["n1", "n2"]) {
        await cluster.kill(node);
        const folder = join(cluster.dir, "nodes", node);
        const journal = join(folder, "data/journal");
        const [, ...later] = (await readFile(segmentPath(journal, 1), "utf8")).split("\n");
        await writeFile(segmentPath(journal, 2), later.join("\n"), { mode: 0o600 });
        await rm(segmentPath(journal, 1));
        await writeFile(join(folder, "data/published"), "");
        await startServing(cluster, node);
        expect(await cluster.log(node)).to.include("marker-lost");
        await cluster.processes.stop(node);
        const { text } = await cluster.thsm("doctor", folder);
        expect(text).to.include(`node ${node} is not running`).and.not.include("NODE_DATA");
        await startServing(cluster, node);
      }
      await load((signsOn) => signsOn());
      await expectCleanHistory();
    },
  );
});

describe("keys without custodians, when the NATS store fails", function () {
  this.timeout(300_000);
  const nodes = ["n1", "n2", "n3"];
  let cluster: TestCluster;
  let knot: Knot;
  let dnskey: string[];
  const store = (): string => join(cluster.dir, "nats/store");

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
  });
  after(() => cluster.close());

  async function thsm(code: number, ...words: string[]): Promise<string> {
    const outcome = await cluster.thsm(...words);
    expect(outcome.code, outcome.text).to.equal(code);
    return outcome.text;
  }
  /** Members report their state some time after their start. */
  async function awaitStatus(code: number, pattern: RegExp): Promise<void> {
    let last = { code: NaN, text: "" };
    await until("the status", async () => {
      last = await cluster.thsm("status");
      return last.code === code && pattern.test(last.text);
    }).catch(() => expect.fail(`expected ${code} and ${pattern}, not ${last.code}: ${last.text}`));
  }
  const recover = (code: number, ...words: string[]): Promise<string> =>
    thsm(code, "cluster", "recover", "--dir", cluster.dir, ...words);

  async function acceptAndStart(): Promise<void> {
    for (const node of nodes) await acceptHistory(join(cluster.dir, "nodes", node, "data"));
    await cluster.up();
  }

  async function servedKeys(): Promise<string[]> {
    return (await knot.ctl("zone-read", zone, "@", "DNSKEY")).text.match(/DNSKEY .*/g) ?? [];
  }

  /** Knot has run all the time. */
  async function expectSigningAgain(): Promise<void> {
    await knot.beginSigning();
    expect(await knot.finishSigning()).to.be.above(0);
    expect(await servedKeys()).to.deep.equal(dnskey);
    const client = await cluster.client();
    const objects = await client.objects("dns");
    await client.close();
    expect(objects.map(({ label }) => label)).to.deep.equal(["note"]);
  }

  const step = procedure();
  step(
    "sign a zone, and are refreshed and redealt after a copy of the store was made",
    async () => {
      const client = await cluster.client();
      const key = await client.generateKey({ token: "dns", label: "csk", algorithm: "ed25519" });
      await client.close();
      await cluster.down();
      await cp(store(), cluster.path("older"), { recursive: true });
      await cluster.up();
      knot = await Knot.create(cluster, {
        ...smallZone(1),
        kskSize: 256,
        zskSize: 256,
        algorithm: "ed25519",
        key,
      });
      knot.start();
      await knot.finishSigning();
      dnskey = await servedKeys();
      expect(dnskey).to.have.length(1);

      const later = await cluster.client();
      const note = {
        token: "dns",
        kind: "data",
        label: "note",
        id: Buffer.of(1),
        value: Buffer.of(2),
      } as const;
      await later.storeObject(note);
      await later.close();
      await thsm(0, "key", "refresh", "csk");
      const approving = new AbortController();
      const approvals = approveAll(cluster, nodes, approving.signal);
      const redealt = await thsm(0, "key", "redeal", "csk").finally(() => approving.abort());
      await approvals;
      expect(redealt).to.include("no older share is left");
      await thsm(0, "audit", "export", cluster.path("export"));
      expect(await recover(0)).to.include("THSM_KEY is complete");
    },
  );

  step(
    "are reported as unusable after the store is rolled back to an older copy, and sign again after thsm cluster recover",
    async () => {
      await cluster.down();
      await rm(store(), { recursive: true });
      await cp(cluster.path("older"), store(), { recursive: true });
      // The nodes publish their own recent events on the older store.
      await acceptAndStart();
      await awaitStatus(3, /^NO SIGNING;[^]*n1 lacks its share .* thsm cluster recover/);
      expect(await recover(2)).to.include("nodes are running: n1, n2, n3");

      await cluster.down();
      expect(await recover(0)).to.include("active (epoch 2 on n1 n2 n3)");
      await acceptAndStart();
      await expectSigningAgain();
    },
  );

  step("sign again after the store was deleted and recovered", async () => {
    await cluster.down();
    await rm(store(), { recursive: true });
    // The export restores the key. An operator may not publish the client's object.
    const operator = ["--as", join(cluster.dir, "operator/operator.toml")];
    const first = await recover(3, ...operator, cluster.path("export"));
    expect(first)
      .to.include("active (epoch 2")
      .and.match(/objects of client .* are still missing/);
    const second = await cluster.thsmJson<RecoveredKeys>(
      "cluster",
      "recover",
      "--dir",
      cluster.dir,
    );
    expect(second.published).to.equal(second.missing).and.be.above(0);
    await acceptAndStart();
    await expectSigningAgain();
    await awaitStatus(0, /^SIGNING WORKS;/);
    await knot.stop();
  });
});
