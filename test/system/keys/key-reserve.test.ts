/** @module The last tenth of THSM_KEY takes no new keys and no refreshes, but everything that saves or destroys a key. */
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { readRequest } from "../../../src/keys/custodians/restore-request.js";
import { openMember } from "../../../src/streams/members/member.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { developmentLimits } from "../../../src/streams/layout/settings.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { configOf, sayAt } from "../../support/new-nodes.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { clusterStatus } from "../../../src/health/index.js";

const capacity = 2 << 20;

describe("the last tenth of THSM_KEY, which is reserved for repairing and destroying keys,", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;
  const operationId = randomBytes(16);
  const keyOptions = { token: "dns", label: "first", algorithm: "ed25519" } as const;

  before(async () => {
    // An agent would enlarge the stream.
    const limits = { ...developmentLimits, keys: capacity };
    const options = { parties: 3, threshold: 2, daemon: false, agent: false };
    cluster = await TestCluster.start({ ...options, limits });
    client = await cluster.client();
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  async function thsm(...parameters: string[]): Promise<void> {
    const { code, text } = await cluster.thsm(...parameters);
    expect(code, text).to.equal(0);
  }

  async function fill(fraction: number): Promise<void> {
    const operator = await openMember(cluster.env["THSM_OPERATOR_CONFIG"] ?? "");
    const reader = new StreamReader(operator.connection);
    while ((await reader.state("THSM_KEY"))!.usage!.bytes < fraction * capacity)
      await operator.connection.request("thsm.v1.key.junk", Buffer.alloc(16_000), {
        timeout: 60_000,
      });
    await operator.connection.close();
  }

  const step = procedure();

  step("is preceded by room for rollovers, which scheduled refreshes leave free", async () => {
    const { keyId } = await client.generateKey({ ...keyOptions, label: "old" });
    const scheduled = { keyIds: [keyId], isScheduled: true } as const;
    await fill(0.75);
    expect((await client.refreshKeys(scheduled))[0]).to.include({ epoch: 1 });
    await fill(0.8 - 16_400 / capacity);
    await failure(client.refreshKeys(scheduled), "ERR_STREAM_FULL");
    expect((await client.refreshKeys({ keyIds: [keyId] }))[0]).to.include({ epoch: 2 });
  });

  step("restricts nothing else while the stream is below 90 % full", async () => {
    await fill(0.86);
    for (const name of ["anna", "bert"]) {
      mkdirSync(cluster.path(name));
      const files = ["--out", cluster.path(name), "--passphrase-out", cluster.path(`${name}.code`)];
      await thsm("custodian", "create", "--name", name, ...files);
    }
    const custodians = ["anna", "bert"].map((name) => cluster.path(name, `${name}.custodian.toml`));
    const backup = ["--custodians", ...custodians, "--backup", cluster.path("backups")];
    await thsm("key", "generate", "--label", "saved", "--algorithm", "ed25519", ...backup);
    key = await client.generateKey({ ...keyOptions, operationId });
  });

  step("is not available for new keys and refreshes, whose error names the remedy", async () => {
    // Just below the reserve, where clients leave the stream.
    await fill(0.9 - 16_400 / capacity);
    // The nodes have yet to notice it.
    await failure(client.generateKey({ ...keyOptions, label: "early" }), "ERR_STREAM_FULL");
    await until("the nodes report it", async () => {
      const { findings } = await clusterStatus(cluster.env["THSM_CONFIG"] ?? "", { isQuick: true });
      return findings.some(({ code }) => code === "stream-filling");
    });
    await failure(client.generateKey({ ...keyOptions, label: "second" }), "ERR_STREAM_FULL");
    await failure(client.refreshKeys({ keyIds: [key.keyId] }), "ERR_STREAM_FULL");
    const steps: unknown[] = [];
    const rsa = { token: "dns", label: "rsa", onProgress: (one: unknown) => steps.push(one) };
    await failure(client.generateKey(rsa), "ERR_STREAM_FULL");
    expect(steps, "a search for primes").to.deep.equal([]);
    const { text } = await cluster.thsm("key", "generate", "--label", "third");
    expect(text).to.match(/thsm agent set --key-storage.*ERR_STREAM_FULL/);
    expect(await client.generateKey({ ...keyOptions, operationId })).to.include({
      keyId: key.keyId,
    });
  });

  step("is not available for a rehearsal or a token object", async () => {
    await fill(0.9);
    const [name = ""] = readdirSync(cluster.path("backups")).filter((one) =>
      one.endsWith(".backup"),
    );
    const exchange = cluster.path("rehearsal");
    const file = cluster.path("backups", name);
    const rehearsing = cluster.thsm(
      "backup",
      "restore",
      "--rehearse",
      "--exchange",
      exchange,
      file,
    );
    expect((await rehearsing).text).to.include("ERR_STREAM_FULL");
    const object = {
      token: "dns",
      kind: "data",
      id: new Uint8Array(),
      label: "note",
      value: Buffer.from("text"),
    } as const;
    await failure(client.storeObject(object), "ERR_STREAM_FULL");
  });

  step("is available for a redeal", async () => {
    await fill(0.9);
    const running = thsm("key", "redeal", key.keyId, "--reason", "rescue");
    await Promise.all([running, ...["n1", "n2"].map((n) => sayAt(configOf(cluster, n), "rescue"))]);
  });

  step("is available for a destruction and a restore", async () => {
    await thsm("key", "destroy", "saved");
    const [exchange, backups] = [cluster.path("exchange"), cluster.path("backups")];
    mkdirSync(exchange);
    const file = join(backups, readdirSync(backups)[0] ?? "");
    const restoring = thsm("backup", "restore", "--all", "--exchange", exchange, "--as-new", file);
    const name = (): string | undefined =>
      readdirSync(exchange).find((one) => one.endsWith(".request"));
    await Promise.race([restoring, until("there is a request", () => name() !== undefined)]);
    const request = join(exchange, name() ?? "");
    const { fingerprint } = readRequest(readFileSync(request));
    for (const one of ["anna", "bert"]) {
      const own = ["--key", cluster.path(one, `${one}.custodian.key`)];
      const code = ["--passphrase-source", cluster.path(`${one}.code`)];
      await thsm("custodian", "approve", ...own, ...code, "--fingerprint", fingerprint, request);
    }
    await restoring;
  });

  step("keeps its last hundredth from a redeal, but not from a destruction", async () => {
    await fill(0.99 - 16_400 / capacity);
    const wishes = [{ keyId: key.keyId, nodes: key.parties }];
    await failure(client.redealKeys({ wishes, reason: "late" }), "ERR_STREAM_FULL");
    await thsm("key", "destroy", "first");
  });
});
