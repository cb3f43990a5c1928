/** @module Backups that real nodes make without a dealer, and restores from them. */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import {
  connect,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
  type RestoreOptions,
} from "../../src/client/index.js";
import type { CustodianKey } from "../../src/custodians/custodian-key.js";
import { readBackupFile, type JointBackup } from "../../src/custodians/joint-backup.js";
import { createCustodian, openCustodian } from "../../src/custodians/key-file.js";
import { answerText, readRequest } from "../../src/custodians/restore-request.js";
import { AdminConsole } from "../../src/identity/console.js";
import { nodeNames, startCluster, type TestCluster } from "../support/cluster.js";
import { startServing, type NodeProcess } from "../node/harness.js";

describe("backups without a dealer", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let nodes: NodeProcess[] = [];
  let client: HsmClient;
  let directory: string;
  let custodians: CustodianKey[];

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-backups-"));
    custodians = await Promise.all(
      ["anna", "bert", "carla"].map(async (name) => {
        const save = (code: string) =>
          writeFile(join(directory, `${name}.code`), code, { mode: 0o600 });
        const { keyFile, code } = await createCustodian(directory, name, save);
        return await openCustodian(keyFile, () => Promise.resolve(code));
      }),
    );
    const listed = custodians.map(({ name, key }) => `{ name = "${name}", key = "${key}" }`);
    cluster = await startCluster({ keys: [`custodians = [${listed.join(", ")}]`] });
    nodes = await Promise.all(
      nodeNames.map(async (name) => startServing(await cluster.configure(name))),
    );
    client = await connect({ configFile: await cluster.clientConfig("eve") });
  });
  after(async () => {
    await client.close();
    for (const node of nodes) await node.kill();
    await cluster.stop();
    await rm(directory, { recursive: true });
  });

  const backup = () => ({
    custodians: custodians.map(({ name, key }) => ({ name, key })),
    directory,
  });
  const generate = (
    algorithm: KeyInfo["algorithm"],
    more: object = { backup: backup() },
    by = client,
  ) =>
    by.generateKey({
      token: "other",
      label: randomBytes(4).toString("hex"),
      algorithm,
      ...(algorithm === "rsa" ? { modulusBits: 1024 } : {}),
      ...more,
    });
  const pathOf = ({ keyId, epoch }: Pick<KeyInfo, "keyId" | "epoch">) =>
    join(directory, `${keyId}-${epoch}.backup`);
  const read = async (path: string) => readBackupFile(await readFile(path)) as JointBackup;

  /** Every new dealing has made a test signature under the key's public key. */
  function succeeded<T extends { readonly failure?: string }>([result]: readonly T[]): T {
    expect(result?.failure).to.equal(undefined);
    return result ?? expect.fail("no result");
  }
  const refresh = async ({ keyId }: { keyId: string }) =>
    succeeded(await client.refreshKeys({ keyIds: [keyId] }));

  async function redeal({ keyId }: { keyId: string }, more = {}, to = nodeNames, by = client) {
    const approvals: Promise<void>[] = [];
    let hash = "";
    const approve = async (node: string) =>
      (await AdminConsole.open(join(cluster.dir, `${node}.toml`))).submit(hash, "approve");
    const results = await by.redealKeys({
      wishes: [{ keyId, nodes: to, threshold: 3 }],
      reason: "test",
      onProgress: (progress) => ({ hash } = progress),
      onFingerprint: (asked) => approvals.push(...asked.nodes.map(approve)),
      ...more,
    });
    await Promise.all(approvals);
    return results;
  }

  async function restore(path: string, more: Partial<RestoreOptions> = {}) {
    const exchange = await mkdtemp(join(directory, "exchange-"));
    const answers: Promise<void>[] = [];
    const answer = async (one: CustodianKey, content: Uint8Array) =>
      writeFile(
        join(exchange, `${one.name}.answer`),
        await answerText(one, readRequest(content), Date.now()),
      );
    const results = await client.restoreKeys({
      backups: [path],
      exchange,
      reason: "test",
      onRequest: ({ content }) =>
        answers.push(...custodians.slice(1).map((one) => answer(one, content))),
      ...more,
    });
    await Promise.all(answers);
    return results;
  }

  async function restoreAsNew(key: KeyInfo, path: string): Promise<KeyInfo> {
    await client.destroyKey(key.keyId);
    const { keyId } = succeeded(await restore(path, { revived: [path] }));
    const made =
      (await client.keys("other")).find((one) => one.keyId === keyId) ?? expect.fail("no key");
    expect(publicKeyObject(made).equals(publicKeyObject(key))).to.equal(true);
    expect(made).to.deep.include({ label: key.label, policy: key.policy });
    return made;
  }

  async function withProcesses<T>(expected: number, work: () => Promise<T>): Promise<T> {
    let started = 0;
    const count = () => void started++;
    subscribe("child_process", count);
    const result = await work().finally(() => unsubscribe("child_process", count));
    expect(started, "dealer processes").to.equal(expected);
    return result;
  }

  for (const algorithm of ["ed25519", "p256"] as const) {
    it(`restores a generated ${algorithm} key after a refresh and a resharing, and as a new key`, async () => {
      const key = await withProcesses(0, () => generate(algorithm));
      expect((await read(pathOf(key))).envelopes).to.have.length(5);
      await refresh(key);
      succeeded(await redeal(key, {}, ["n5", "n3", "n4"]));
      expect(succeeded(await withProcesses(1, () => restore(pathOf(key)))).epoch).to.equal(3);
      await refresh(key);
      const made = await restoreAsNew(key, pathOf(key));
      await refresh(made);
      const next = succeeded(await redeal(made, { backup: backup() }));
      expect((await read(pathOf(next))).requires).to.deep.equal(["dealerless", "resharing"]);
    });
  }

  for (const algorithm of ["ed25519", "p256", "rsa"] as const) {
    it(`backs an existing ${algorithm} key up by resharing it`, async () => {
      const key = await generate(algorithm, {});
      const path = pathOf(
        succeeded(await withProcesses(0, () => redeal(key, { backup: backup() }))),
      );
      expect((await read(path)).version).to.equal(2);
      await refresh(key);
      succeeded(await redeal(key));
      succeeded(await restore(path));
      await refresh(key);
      await refresh(await restoreAsNew(key, path));
    });
  }
});
