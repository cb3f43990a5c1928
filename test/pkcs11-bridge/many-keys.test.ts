/** @module The work of the daemon and the module on a token with many keys, counted in keys read. */
import { expect } from "chai";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { DaemonProbe } from "../../src/health/host/token/daemon-probe.js";
import { silentLogger } from "../../src/base/log.js";
import { SavedObjects } from "../../src/pkcs11-bridge/saved-objects.js";
import type { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import { eventually } from "../support/eventually.js";
import { FakeClient } from "./fake-client.js";
import { Bench, buildModule, finished, pauseClock } from "./harness.js";
import { listenOn } from "./listen.js";

const keyCount = 300;

describe(`the PKCS#11 module and the daemon, on a token with ${keyCount} keys,`, function () {
  this.timeout(180_000);
  let bench: Bench;
  let client: FakeClient;
  let server: Pkcs11Server;

  before(buildModule);
  beforeEach(async () => {
    bench = new Bench(60);
    client = new FakeClient({ tokens: ["dns", "other"], keyCount });
    await listen();
  });
  afterEach(async () => {
    await server.close();
    await bench.close();
  });

  async function listen(savedObjects?: SavedObjects): Promise<void> {
    server = await listenOn(bench, {
      ...(savedObjects && { savedObjects }),
      drainMs: 0,
      client: () => client,
    });
  }

  const cacheFile = (): SavedObjects => new SavedObjects(bench.path("cache"), "own", silentLogger);

  /** Runs such a scenario of module-test.c. */
  async function withSearches(
    steps: (search: (label: string) => Promise<string>) => Promise<void>,
    scenario = ["searches"],
  ): Promise<void> {
    await pauseClock(bench);
    const child = bench.spawnScenario(...scenario);
    const outcome = finished(child);
    await steps(async (label) => {
      child.stdin?.write(`${label}\n`);
      return String((await once(child.stdout ?? child, "data"))[0]).trim();
    }).finally(() => child.stdin?.end());
    const { code, stderr } = await outcome;
    expect(code, stderr).to.equal(0);
  }

  it("read no unrelated key to generate a key, find it, sign, log out or answer thsm doctor", async () => {
    writeFileSync(bench.path("digest"), Buffer.alloc(32, 1));
    for (const parameters of [
      ["--keypairgen", "--key-type", "EC:prime256v1", "--id", "07", "--label", "new"],
      ["--sign", "--mechanism", "ECDSA", "--id", "07", "-i", bench.path("digest")],
      ["--read-object", "--type", "pubkey", "--label", "key 7"],
      ["--delete-object", "--type", "privkey", "--id", "07"],
    ]) {
      const { code, stderr } = await bench.pkcs11Tool(...parameters);
      expect(code, stderr).to.equal(0);
    }
    const probe = await DaemonProbe.connect(bench.socket);
    expect(await probe.listKeys("dns").finally(() => probe[Symbol.dispose]())).to.equal(0);
    await eventually("the last logout", () => !client.unlocked);
    // The index takes one summary of each key.
    expect(client.reads).to.be.within(keyCount, keyCount + 10);
  });

  it("show an application, after any search, which keys other applications have renamed or destroyed", async () => {
    const { keyId = "" } = (await client.keys("dns"))[5] ?? {};
    await withSearches(async (search) => {
      expect(await search("key 5")).to.equal("0x0 1, 0x0 key 5");
      await client.relabelKey(keyId, { label: "key 6" });
      expect(await search("key 5")).to.equal("0x0 0, 0x0 key 6");
      expect(await search("key 6")).to.equal("0x0 2, 0x0 key 6");
      expect(await search("*")).to.equal(`0x0 ${keyCount}, 0x0 key 6`);
      await client.destroyKey(keyId);
      expect(await search("key 9")).to.equal("0x0 1, 0x82");
      expect(await search("*")).to.equal(`0x0 ${keyCount - 1}, 0x82`);
    });
  });

  it("repeat a search for a private key without the daemon, but only for 50 ms, and not after the application's own change", async () => {
    const [first = "", second = ""] = (await client.keys("dns")).map(({ keyId }) => keyId);
    const name = (keyId: string, id: string) => client.relabelKey(keyId, { id: Buffer.from(id) });
    await withSearches(
      async (command) => {
        expect(await command("find")).to.equal("0");
        await name(first, "ksk");
        expect(await command("find"), "an empty answer is not repeated").to.equal("1");
        await name(first, "other");
        expect(await command("find")).to.equal("1");
        await command("wait");
        expect(await command("find")).to.equal("0");
        await name(second, "ksk");
        expect(await command("find")).to.equal("1");
        await command("destroy");
        expect(await command("find")).to.equal("0");
      },
      ["repeated-searches", "ksk"],
    );
  });

  it("drop a key from the module's cache once a later search no longer finds the key", async () => {
    const keys = await client.keys("dns");
    await withSearches(async (search) => {
      for (const label of ["key 1", "key 5", "key 7"]) await search(label);
      for (const index of [5, 7]) await client.destroyKey(keys[index]?.keyId ?? "");
      await client.relabelKey(keys[6]?.keyId ?? "", { label: "key 5" });
      for (const label of ["key 5", "key 7"]) await search(label);
      await server.close();
      expect(await search("key 5")).to.equal("0x0 1, 0x0 key 1");
      expect(await search("key 7")).to.equal("0x30 0, 0x0 key 1");
    });
  });

  it("prefer the module's cache to the daemon's outdated cache file while the cluster is unreachable", async () => {
    const { keyId = "" } = (await client.keys("dns"))[5] ?? {};
    const restart = (file?: SavedObjects): Promise<void> => server.close().then(() => listen(file));
    await restart(cacheFile());
    await withSearches(async (search) => void (await search("key 5")));
    await restart();
    await client.relabelKey(keyId, { label: "new" });
    await withSearches(async (search) => {
      await search("new");
      client.failure = "ERR_BROKER_UNREACHABLE";
      await restart(cacheFile());
      expect(await search("new")).to.equal("0x0 1, 0x0 new");
      expect(await search("key 5")).to.equal("0x30 0, 0x0 new");
    });
  });

  it("find keys even while the daemon's read of its cache file stalls", async () => {
    await server.close();
    await listen(Object.assign(cacheFile(), { isUsable: new Promise<boolean>(() => {}) }));
    await withSearches(async (search) => {
      expect(await search("key 5")).to.equal("0x0 1, 0x0 key 5");
    });
  });

  it("still find previously used keys while the daemon is down, and fail other searches instead of returning an empty result", async () => {
    await withSearches(async (search) => {
      for (const label of ["key 5", "key 3", "key 200"]) await search(label);
      await server.close();
      expect(await search("key 3")).to.equal("0x0 1, 0x0 key 5");
      expect(await search("key 4")).to.equal("0x30 0, 0x0 key 5");
      expect(await search("*")).to.equal("0x30 0, 0x0 key 5");
    });
  });
});
