/** @module A cluster restricts who may deal, as in docs/operate/members.md. c1 is the name server, and c2 the dealer. */
import { generateKeyPairSync, randomBytes } from "node:crypto";
import { mkdtemp, readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { Client } from "../../../src/client/client.js";
import {
  connect,
  IdentityLock,
  readClientConfig,
  type HsmClient,
  type KeyInfo,
  type RedealResult,
  type RestoreOptions,
  type WrittenRequest,
} from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { silentLogger } from "../../../src/base/log.js";
import { AdminConsole } from "../../support/console.js";
import { createCustodians } from "../../support/custodians.js";
import { dealersOf } from "../../support/dealing-processes.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { procedure } from "../../support/steps.js";
import { TestBed } from "../../support/test-bed.js";

const [nodes, people] = [
  ["n1", "n2", "n3"],
  ["anna", "bert"],
];
const rsa = { token: "dns", label: "rsa", modulusBits: 1024 };
const unlisted = /c1 is not listed as a dealer.* on c2, .*--dealers/;
const waitMs = 60_000;

function importOn(client: HsmClient): Promise<unknown> {
  const pem = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" });
  return client.importKey({
    token: "dns",
    label: "imported",
    file: "a key",
    content: Buffer.from(pem),
  });
}

describe("a cluster whose roster lists the clients that may deal keys", function () {
  this.timeout(300_000);
  const step = procedure();
  const earlyOptions = { ...rsa, label: "early", operationId: randomBytes(16) };
  let scratch: TestBed, cluster: TestCluster, early: KeyInfo, backup: string;
  let honest: HsmClient, modified: HsmClient, dealer: HsmClient;

  const at = (...names: string[]): string => join(cluster.dir, ...names);
  const nodeFile = (node: string): string => at("nodes", node, "node.toml");
  const sign = (key: string) => cluster.thsmJson("sign", "--key", key, at("plan.toml"));
  const countInLogs = (text: string): Promise<number[]> =>
    Promise.all(nodes.map(async (node) => (await cluster.log(node)).split(text).length - 1));
  const awaitLogs = (text: string, count: number): Promise<unknown> =>
    eventually(text, async () => (await countInLogs(text)).every((one) => one >= count), waitMs);

  /** Returns what an approver has seen. */
  async function change(...flags: string[]): Promise<string> {
    const words = ["cluster", "change", "--dir", cluster.dir, "--wait", "0", ...flags];
    const { code, roster } = await cluster.thsmJson<{ code: string; roster: number }>(...words);
    let screen = "";
    for (const node of ["n1", "n2"]) {
      const approve = ["node", "approve", "--config", nodeFile(node)];
      const isShown = async () =>
        (screen = (await cluster.thsm(...approve)).text).includes("DEALERS");
      await eventually("the proposal", isShown, waitMs);
      await cluster.thsmJson(...approve, "--code", code, "--confirm");
    }
    await awaitLogs('"roster-applied"', roster);
    return screen;
  }

  /** All administrators approve, whether or not their consoles show the request. */
  async function redealOn(
    client: HsmClient,
    usesDealer: boolean,
    signal = new AbortController().signal,
  ): Promise<RedealResult> {
    const consoles = await Promise.all(nodes.map((node) => AdminConsole.open(nodeFile(node))));
    const [result] = await client.redealKeys({
      wishes: [{ keyId: early.keyId, nodes }],
      reason: "test",
      usesDealer,
      signal,
      onProgress({ step: now, hash }) {
        if (now === "proposed") for (const one of consoles) void one.submit(hash, "approve");
      },
    });
    return result!;
  }

  async function answer({ file, fingerprint }: WrittenRequest): Promise<void> {
    for (const name of people) {
      const [key, code] = [
        scratch.path(`custodians/${name}.custodian.key`),
        scratch.path(`${name}.code`),
      ];
      const flags = ["--fingerprint", fingerprint, "--key", key, "--passphrase-source", code];
      await cluster.thsmJson("custodian", "approve", ...flags, file);
    }
  }

  async function restoreOn(
    client: HsmClient,
    more: Partial<RestoreOptions>,
  ): Promise<RedealResult> {
    const [result] = await client.restoreKeys({
      backups: [backup],
      reason: "test",
      exchange: await mkdtemp(scratch.path("exchange")),
      onRequest: (request) => void answer(request),
      ...more,
    });
    return result!;
  }

  before(async () => {
    scratch = new TestBed();
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      custodians: await createCustodians(scratch, people),
      prepare: async (one) => writeSecondConfig(one, await addSecondClient(one, "dns")),
    });
    honest = await cluster.client();
    dealer = await connect({ configFile: at("client2/client.toml") });
    const config = await readClientConfig(at("client/client.toml"));
    const view = Object.assign(await readCluster(config.cluster), { mayDeal: () => true });
    modified = new Client(config, view, await IdentityLock.of(config), silentLogger);
    await modified.unlock(cluster.pin);
    early = await honest.generateKey(earlyOptions);
    backup = at("client/backup", (await readdir(at("client/backup")))[0]!);
  });
  after(async () => {
    await Promise.all([honest, modified, dealer].map((one) => one?.close()));
    await Promise.all([cluster?.close(), scratch?.close()]);
  });

  step(
    "warns the administrators who approve the list, and stops the search for RSA primes on an unlisted client",
    async () => {
      const hasNoDealer = (): boolean => dealersOf(process.pid).length === 0;
      await eventually("the end of the first dealer", hasNoDealer, waitMs);
      honest.prepareKey(1024);
      await eventually("prepared primes", () => !hasNoDealer(), waitMs);
      expect(await change("--dealers", "c2")).to.match(/DEALERS +only c2.*ROLLOVERS\s+FAIL/s);
      await eventually("the end of the prepared dealer", hasNoDealer, waitMs);
      honest.prepareKey(1024);
      expect(dealersOf(process.pid)).to.deep.equal([]);
    },
  );

  step(
    "refuses an unlisted client's dealing in the library, the command line and PKCS#11, before any node is asked",
    async () => {
      for (const attempt of [
        () => honest.generateKey(rsa),
        () => importOn(honest),
        () => redealOn(honest, true),
        () => restoreOn(honest, {}),
        () => restoreOn(honest, { isRehearsal: true }),
        () => restoreOn(honest, { asNew: true }),
      ])
        expect((await failure(attempt, "ERR_REFUSED_BY_POLICY")).message).to.match(unlisted);
      // The nodes do not generate a key for other custodians, which otherwise selects a dealer.
      const others = [
        "--backup",
        scratch.root,
        "--custodians",
        ...(await createCustodians(scratch, ["carl", "dora"])),
      ];
      const fallback = await cluster.thsm(
        "key",
        "generate",
        "--label",
        "x",
        "--algorithm",
        "ed25519",
        ...others,
      );
      expect(fallback.text).to.match(unlisted).and.to.include("does not list custodian");
      const { text } = await cluster.pkcs11Tool("--keypairgen", "--key-type", "rsa:1024");
      expect(text).to.include("CKR_ATTRIBUTE_VALUE_INVALID");
      await eventually(
        "the daemon's reason",
        async () => unlisted.test(await cluster.log("pkcs11d")),
        waitMs,
      );
      expect(await countInLogs("not listed")).to.deep.equal([0, 0, 0]);
      expect((await honest.generateKey(earlyOptions)).keyId).to.equal(early.keyId);
    },
  );

  step(
    "has nodes that accept no share from an unlisted client that skips its own check",
    async () => {
      for (const attempt of [() => modified.generateKey(rsa), () => importOn(modified)])
        expect((await failure(attempt, "ERR_KEY_ABANDONED")).message).to.match(unlisted);
    },
  );

  step(
    "refuses an unlisted client's redeal and restore, and releases shares to a listed client",
    async () => {
      for (const [index, attempt] of [
        (signal: AbortSignal) => redealOn(modified, true, signal),
        (signal: AbortSignal) => restoreOn(modified, { signal }),
      ].entries()) {
        const stop = new AbortController();
        const refusal = awaitLogs("may not reconstruct keys", index + 1).finally(() =>
          stop.abort(),
        );
        await Promise.all([refusal, failure(attempt(stop.signal), "ERR_ABORTED")]);
      }
      expect(await countInLogs("redeal-released")).to.deep.equal([0, 0, 0]);
      expect((await redealOn(dealer, true)).failure).to.equal(undefined);
      expect(await countInLogs("redeal-released")).to.include(1);
    },
  );

  step("lets every client generate jointly, refresh and reshare", async () => {
    await honest.generateKey({ token: "dns", label: "joint", algorithm: "ed25519" });
    await cluster.thsmJson("key", "refresh", "early");
    expect((await redealOn(honest, false)).failure).to.equal(undefined);
    await sign("early");
  });

  step("lets only a listed client restore a destroyed key as a new key", async () => {
    await honest.destroyKey(early.keyId);
    expect((await restoreOn(modified, { revived: [backup] })).failure).to.match(unlisted);
    expect((await restoreOn(dealer, { revived: [backup] })).failure).to.equal(undefined);
  });

  step(
    "lets no client deal after the last listed client is retired, and a key that this client dealt still signs after a restart",
    async () => {
      await dealer.close();
      expect(await change("--retire", "c2")).to.match(/DEALERS +no client/);
      await cluster.down();
      await cluster.up();
      await eventually("the connections", () => honest.connected && modified.connected, waitMs);
      await sign("early");
      expect((await failure(importOn(modified), "ERR_KEY_ABANDONED")).message).to.include(
        "name a dealer",
      );
    },
  );

  step("can remove that list again, and leaves a clean audit log", async () => {
    await change("--any-dealer");
    await importOn(honest);
    expect((await cluster.thsm("audit", "verify")).text).to.match(/^0 findings/m);
  });
});
