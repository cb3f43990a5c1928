/** @module Operations on all keys, with batches of three keys in place of a thousand. */
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { createIdentity } from "../../../src/cli/enroll.js";
import { bulkLimits } from "../../../src/client/changes/bulk.js";
import type { HsmClient } from "../../../src/client/index.js";
import type { CustodianKey } from "../../../src/keys/custodians/custodian-key.js";
import { createCustodian, openCustodian } from "../../../src/keys/custodians/key-file.js";
import { answerText, readRequest } from "../../../src/keys/custodians/restore-request.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { needs, slow } from "../../support/needs.js";
import { admit, approveAll, destroyNode } from "../../support/new-nodes.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { clusterStatus } from "../../../src/health/index.js";

async function replaceLostNode(
  cluster: TestCluster,
  lost: string,
  name: string,
  approvers: string[],
): Promise<void> {
  await destroyNode(cluster, lost);
  const out = join(cluster.dir, "nodes", name);
  const { publicPart } = await createIdentity({ role: "node", name, out });
  const change = ["--dir", cluster.dir, "--wait=0", `--replace=${lost}`, "--lost", publicPart];
  await cluster.thsmJson("cluster", "change", ...change);
  await admit(cluster, name, approvers);
}

const nodes = ["n1", "n2", "n3"];

async function generate(client: HsmClient, length: number): Promise<string[]> {
  const keys = Array.from({ length }, (_, i) =>
    client.generateKey({ token: "dns", label: `k${i}`, algorithm: "ed25519" }),
  );
  return (await Promise.all(keys)).map(({ keyId }) => keyId);
}

function failuresIn(results: readonly { readonly failure?: string }[]): string[] {
  return results.flatMap((one) => one.failure ?? []);
}

/** The most requests that were open at once, judged by their first and last steps. */
function mostOpen(steps: readonly string[]): number {
  let open = 0;
  return Math.max(...steps.map((one) => (open += { proposed: 1, active: -1 }[one] ?? 0)));
}

describe("commands that process all keys of a token", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let keyIds: string[];
  let custodians: CustodianKey[];
  const replace = replacements();
  const step = procedure();

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    client = await cluster.client();
    keyIds = await generate(client, 5);
    custodians = await Promise.all(
      ["anna", "bert"].map(async (name) => {
        const { keyFile, code } = await createCustodian(cluster.root, name, async () => {});
        return await openCustodian(keyFile, () => Promise.resolve(code));
      }),
    );
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  step(
    "change no key if THSM_KEY lacks the space for all keys, and suggest a command that enlarges the stream",
    async () => {
      const many = Array.from({ length: 20_000 }, () => keyIds[0]!);
      const revision = client.keysRevision;
      const { message } = await failure(client.refreshKeys({ keyIds: many }), "ERR_STREAM_FULL");
      expect(message).to.match(/at least 35\dMiB: run thsm agent set --key-storage/);
      const requests = many.slice(0, 4000).map((keyId) => ({ keyId, nodes }));
      await failure(client.redealKeys({ wishes: requests, reason: "too many" }), "ERR_STREAM_FULL");
      expect((await client.keys("dns")).map(({ epoch }) => epoch)).to.deep.equal([0, 0, 0, 0, 0]);
      expect(client.keysRevision - revision).to.be.below(100);

      const config = ["--config", join(cluster.dir, "nats", "agent.toml")];
      await cluster.thsmJson(...config, "agent", "set", "--key-storage", "700MiB");
      await until("THSM_KEY has grown", async () => {
        const { streams } = await clusterStatus(cluster.env["THSM_OPERATOR_CONFIG"]!, {
          isQuick: true,
        });
        return streams?.find(({ stream }) => stream === "THSM_KEY")?.maxBytes === 700 << 20;
      });
    },
  );

  step(
    "continue past a key that was destroyed meanwhile, and skip the finished keys when they are resumed",
    async () => {
      await client.destroyKey(keyIds[0]!);
      const since = new Date().toISOString();
      const results = await client.refreshKeys({ keyIds: keyIds.slice(0, 3) });
      expect(failuresIn(results)).to.deep.equal(["the key is no longer active"]);
      const unknown = [keyIds[3]!, "0".repeat(32)];
      await failure(client.refreshKeys({ keyIds: unknown }), "ERR_UNKNOWN_KEY");
      const rest = await cluster.thsmJson<{ keyId: string }[]>(
        "key",
        "refresh",
        "--all",
        "--resume",
        since,
      );
      expect(rest.map(({ keyId }) => keyId)).to.have.members(keyIds.slice(3));
    },
  );

  step("back keys up in batches, each with its own approvals", async () => {
    replace.value(bulkLimits, "keysPerBatch", 3);
    const approving = new AbortController();
    const approvals = approveAll(cluster, nodes, approving.signal);
    const steps: string[] = [];
    const results = await client
      .redealKeys({
        wishes: keyIds.map((keyId) => ({ keyId, nodes })),
        reason: "a backup",
        backup: {
          custodians: custodians.map(({ name, key }) => ({ name, key })),
          directory: cluster.path("backups"),
        },
        onProgress: (one) => steps.push(one.step),
      })
      .finally(() => approving.abort());
    await approvals;
    expect(failuresIn(results)).to.deep.equal([`there is no active key ${keyIds[0]}`]);
    expect([results.length, mostOpen(steps)]).to.deep.equal([5, 2]);
  });

  step("restore all batches of keys from a single answer by each custodian", async () => {
    replace.value(bulkLimits, "keysPerBatch", 3);
    const [exchange, directory] = [cluster.path("exchange"), cluster.path("backups")];
    await mkdir(exchange);
    const [answers, steps]: [Promise<void>[], string[]] = [[], []];
    const answer = async (one: CustodianKey, content: Uint8Array): Promise<void> => {
      const text = await answerText(one, readRequest(content), Date.now());
      await writeFile(join(exchange, `${one.name}.answer`), text);
    };
    const results = await client.restoreKeys({
      backups: (await readdir(directory)).map((name) => join(directory, name)),
      exchange,
      reason: "all keys",
      onRequest: ({ content }) => answers.push(...custodians.map((one) => answer(one, content))),
      onProgress: (one) => steps.push(one.step),
    });
    await Promise.all(answers);
    expect(failuresIn(results)).to.deep.equal([]);
    expect([results.length, answers.length, mostOpen(steps)]).to.deep.equal([4, 2, 3]);
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  });

  step(
    "restore answered keys without waiting for unanswered ones and, if interrupted, name the keys whose custodian answers are not in the audit log",
    async () => {
      replace.value(bulkLimits, "keysPerBatch", 1);
      const [exchange, directory] = [cluster.path("partial"), cluster.path("backups")];
      const [answers, remarks]: [Promise<void>[], string[]] = [[], []];
      const stop = new AbortController();
      let [asked, restored]: [string[], string[]] = [[], []];
      // Nobody answers for the first key, and only anna for the second.
      const answer = async (content: Uint8Array, one: CustodianKey, i: number): Promise<void> => {
        const request = readRequest(content);
        const restores = request.restores.slice(1 + i);
        const text = await answerText(one, { ...request, restores }, Date.now());
        await writeFile(join(exchange, `${one.name}.answer`), text);
      };
      const running = client.restoreKeys({
        backups: (await readdir(directory)).map((name) => join(directory, name)),
        exchange,
        reason: "some keys",
        signal: stop.signal,
        onRequest: ({ content }) =>
          answers.push(...custodians.map((c, i) => answer(content, c, i))),
        onRemark: (text) => remarks.push(text),
        onProgress: ({ step: done, keyId }) => {
          if (done === "proposed") asked = [...asked, keyId];
          if (done === "active") restored = [...restored, keyId];
          if (restored.length === 2) stop.abort();
        },
      });
      await failure(running, "ERR_ABORTED");
      await Promise.all(answers);
      expect(restored).to.deep.equal(asked.slice(1));
      const unpublished = keyIds.slice(1).filter((keyId) => !asked.includes(keyId));
      const named = remarks.filter((text) => text.includes("exposure"));
      expect(named.map((text) => /\((\w+)\)/.exec(text)?.[1])).to.deep.equal(unpublished);
    },
  );
});

needs(slow).describe("the replacement of a node that holds many keys", function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let client: HsmClient;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    client = await cluster.client();
  });
  after(async () => {
    await client.close();
    await cluster.close();
  });

  it("needs only one approval on each node's console, even while keys are generated and destroyed", async () => {
    const keyIds: string[] = [];
    while (keyIds.length < 80) keyIds.push(...(await generate(client, 4)));
    const refreshed = await cluster.thsm("key", "refresh", "--all");
    expect(refreshed.code, refreshed.text).to.equal(0);
    expect(refreshed.text).to.match(/--resume 2.*\n10 of 80 keys have new shares; about .* left/);

    await cluster.pkcs11Tool("--list-objects");
    await replaceLostNode(cluster, "n2", "n4", ["n1", "n3"]);
    const unmoved = async (): Promise<number> =>
      (await client.keys("dns")).filter(({ parties }) => parties.includes("n2")).length;
    for (const keyId of keyIds.filter((_, i) => i % 8 === 7)) {
      await client.destroyKey(keyId);
      await generate(client, 1);
    }
    await until("all keys have moved", async () => (await unmoved()) === 0, 600_000);
    await until("the daemon has logged the last move", async () =>
      (await cluster.log("pkcs11d")).includes('"remaining":0'),
    );
    expect(await cluster.log("pkcs11d")).to.not.include("key-not-moved-to-new-node");
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  });
});

needs(slow).describe("a key that was generated while a replacement node was down", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  before(async () => void (cluster = await TestCluster.start()));
  after(() => cluster.close());

  it("gives the replacement node a share once it runs, without another approval", async () => {
    await cluster.pkcs11Tool("--list-objects");
    await replaceLostNode(cluster, "n2", "n6", ["n1", "n3", "n5"]);
    await cluster.kill("n6");
    const client = await cluster.client();
    try {
      const key = await client.generateKey({ token: "dns", label: "zsk", algorithm: "p256" });
      expect(key.lacking).to.deep.equal(["n6"]);
      await cluster.startNode("n6");
      await until(
        "n6 has a share",
        async () => (await client.keys("dns"))[0]?.lacking.length === 0,
      );
    } finally {
      await client.close();
    }
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  });
});
