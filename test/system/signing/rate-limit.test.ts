/** @module A key's rate limit lasts as long as its shares, on real nodes. */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { Publisher } from "../../../src/streams/access/publish.js";
import { nodeNames, startHarness, startServing, type Harness } from "../../node/harness.js";
import { runThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import { replacements } from "../../support/replace.js";
import { procedure } from "../../support/steps.js";

describe("the nodes' limit on a key's signing rate", function () {
  this.timeout(180_000);
  const replace = replacements();
  let harness: Harness;
  let client: HsmClient;
  let configs: string[];
  let keyId: string;

  before(async () => {
    harness = await startHarness();
    configs = await Promise.all(
      nodeNames.map((name) => harness.configure(name, "destroyDelayDays = 7")),
    );
    await Promise.all(configs.map((config) => startServing(config)));
    client = await connect({ configFile: await harness.clientConfig("eve", "threshold = 3") });
  });
  after(async () => {
    await client.close();
    await harness.stop();
  });

  const buckets = (): Promise<string[]> => readdir(join(harness.dataDir("n1"), "rates"));
  const untilShares = (count: number): Promise<unknown> =>
    eventually(
      `${count} shares`,
      async () => (await harness.keyFiles("n1", keyId)).length === count,
    );

  const step = procedure();

  step("still applies after the key is destroyed during a refresh and then revived", async () => {
    const policy = { rate: { signatures: 1, perSeconds: 30 * 86_400 } };
    const terms = { token: "other", label: "k", algorithm: "ed25519" } as const;
    const key = await client.generateKey({ ...terms, policy });
    // Otherwise the client might not ask n1, whose bucket the test reads.
    expect(key.threshold).to.equal(nodeNames.length);
    ({ keyId } = key);
    const session = await client.openSession("other", "test");
    const sign = (): Promise<string> =>
      session.sign({ keyId, encoding: "eddsa", data: Buffer.of(1) }).then(() => "signed", String);
    expect(await sign()).to.equal("signed");

    // The refresh stays open while its activation is held back.
    let release: (() => void) | undefined;
    const publish: Publisher["publish"] = Reflect.get(Publisher.prototype, "publish");
    replace.value(
      Publisher.prototype,
      "publish",
      async function (this: Publisher, message, limits) {
        if (release === undefined && Buffer.from(message.payload).includes('"joint-activated"'))
          await new Promise<void>((resolve) => (release = resolve));
        return await publish.call(this, message, limits);
      },
    );
    const refreshing = client.refreshKeys({ keyIds: [keyId] });
    await eventually("the activation", () => release);
    await untilShares(2);
    await client.destroyKey(keyId, { waitMs: 0 });
    await untilShares(1);
    release?.();
    await refreshing;
    await client.keepKey(keyId);
    expect(await buckets()).to.have.length(1);
    expect(await sign()).to.include("rate limit");
  });

  step("is forgotten when a node erases its last share of the key", async () => {
    await client.destroyKey(keyId);
    const erase = ["--config", configs[0] ?? "", "node", "erase", keyId, "--yes"];
    await eventually("the erasure", async () => {
      await runThsm(erase);
      return (await buckets()).length === 0;
    });
  });
});
