/** @module A daemon that starts without its cluster, and the list of objects that it saved before. */
import { chmodSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { ckr } from "../../src/pkcs11-bridge/ckr.js";
import { handlesOf } from "../../src/pkcs11-bridge/objects.js";
import { Writer } from "../../src/pkcs11-bridge/rpc/codec.js";
import { SavedObjects } from "../../src/pkcs11-bridge/saved-objects.js";
import { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import { eventually } from "../support/eventually.js";
import { FakeClient } from "./fake-client.js";
import { Bench, buildModule, modulePath, pin, type Outcome } from "./harness.js";
import { RawModule, type RawReply } from "./raw-module.js";

const retry = 2;
const acceptsSaved = Buffer.concat([Buffer.alloc(8, 0xff), Buffer.alloc(8)]);

describe("the daemon's cache file of PKCS#11 objects, for use while the cluster is unreachable,", function () {
  this.timeout(120_000);
  let bench: Bench;
  let client: FakeClient;
  let server: Pkcs11Server | undefined;
  let file: string;

  before(buildModule);
  beforeEach(async () => {
    bench = new Bench(3600);
    file = bench.path("objects.cache");
    client = new FakeClient({ tokens: ["dns"] });
    await restart();
  });
  afterEach(async () => {
    await server?.close();
    server = undefined;
    await bench.close();
  });

  async function restart(identity = "own"): Promise<Pkcs11Server> {
    await server?.close();
    server = new Pkcs11Server({
      socketPath: bench.socket,
      socketMode: 0o600,
      peers: [],
      maxConnections: 64,
      maxConnectionsPerApplication: 64,
      maxConnectionsPerUser: 64,
      drainMs: 0,
      log: silentLogger,
      client: () => client,
      // The tests expect the file to be written before the reply, also on a slow disk.
      savedObjects: Object.assign(new SavedObjects(file, identity, silentLogger), {
        maxWaitMs: 60_000,
      }),
    });
    await server.listen();
    return server;
  }

  async function restartWithoutCluster(identity?: string): Promise<void> {
    client.failure = "ERR_BROKER_UNREACHABLE";
    await restart(identity);
  }

  async function generate(id: number, more = {}): Promise<string> {
    await client.unlock(pin);
    const names = { token: "dns", label: `key ${id}`, id: Uint8Array.of(id) };
    return (await client.generateKey({ ...names, algorithm: "p256", ...more })).keyId;
  }

  async function list(known: Uint8Array = acceptsSaved): Promise<RawReply> {
    const module = await RawModule.open(bench.socket);
    try {
      return await module.call("keys", new Writer().text("dns").fixed(known).u32(0));
    } finally {
      module.close();
    }
  }

  function tool(...parameters: string[]): Promise<Outcome> {
    return bench.run("pkcs11-tool", [
      "--module",
      modulePath,
      "--token-label",
      "dns",
      ...parameters,
    ]);
  }

  function read(...name: string[]): Promise<Outcome> {
    return tool("--read-object", "--type", "pubkey", ...name);
  }

  async function savedEntries(identity = "own"): Promise<number> {
    const saved = new SavedObjects(file, identity, silentLogger);
    await saved.isUsable;
    return saved.entries.size;
  }

  const refusedLists = (): number => server?.figures().calls.get(`keys ${ckr.DEVICE_ERROR}`) ?? 0;

  it("lets an application find a key by id and by label, even if the key was generated just before the outage", async () => {
    await generate(1);
    await list();
    await generate(2);
    const online = await read("--id", "02");
    await restartWithoutCluster();
    for (const offline of [await read("--id", "02"), await read("--label", "key 2")])
      expect([offline.code, offline.stdout]).to.deep.equal([0, online.stdout]);
  });

  for (const [what, search, found] of [
    ["a key that it lacks", () => read("--id", "02"), /./],
    ["all keys", () => tool("--list-objects"), /key 2/],
  ] as const) {
    it(`does not answer a search for ${what}, which waits for the cluster instead`, async () => {
      await generate(1);
      await list();
      await generate(2);
      await restartWithoutCluster();
      const searching = search();
      await eventually("the module waits", () => refusedLists() > 0);
      client.failure = undefined;
      const { code, stdout } = await searching;
      expect(code).to.equal(0);
      expect(stdout).to.match(found);
    });
  }

  it("makes a search for an uncached key fail at the deadline, instead of returning an empty result", async () => {
    await generate(1);
    await list();
    await restartWithoutCluster();
    writeFileSync(
      bench.path("pkcs11.conf"),
      `socket = ${bench.socket}\ntoken = dns\ntimeout = 1\n`,
    );
    expect((await read("--id", "02")).stderr).to.match(/C_FindObjectsInit.*CKR_DEVICE_ERROR/);
  });

  it("is not sent to an older module, nor to a module that already has an object list from the cluster", async () => {
    await generate(1);
    const revision = (await list()).body.subarray(0, 16);
    await restartWithoutCluster();
    for (const known of [Buffer.alloc(16), revision])
      expect((await list(known)).kind).to.equal(retry);
    expect((await list()).code).to.equal(ckr.OK);
  });

  it("is superseded when the cluster returns, and no call acts on a key that was destroyed meanwhile", async () => {
    const keyId = await generate(1);
    await list();
    await client.destroyKey(keyId);
    const module = await RawModule.open((await restart(), bench.socket));
    await module.login("dns", pin);
    const destroy = (): Promise<RawReply> =>
      module.call("destroy", new Writer().text("dns").u64(handlesOf(keyId).privateKey));
    client.failure = "ERR_BROKER_UNREACHABLE";
    const { body: stale } = await list();
    expect(stale.readUInt32BE(17)).to.equal(2);
    expect((await destroy()).kind).to.equal(retry);
    client.failure = undefined;
    expect((await destroy()).code).to.equal(ckr.OBJECT_HANDLE_INVALID);
    module.close();
    expect((await list(stale.subarray(0, 16))).body.readUInt32BE(17)).to.equal(0);
    await restartWithoutCluster();
    expect((await list()).body.readUInt32BE(17)).to.equal(0);
  });

  it("is appended to, not rewritten, for a new key after a restart, and loses only its last entry in a torn write", async () => {
    client.addKeysForShow(50);
    await list();
    const before = readFileSync(file);
    const { ino } = statSync(file);
    await restart();
    await generate(1);
    await list();
    const after = readFileSync(file);
    expect(statSync(file).ino).to.equal(ino);
    expect(after.subarray(0, before.length).equals(before)).to.equal(true);
    expect(after.length - before.length).to.be.within(500, 2000);
    writeFileSync(file, after.subarray(0, -1));
    await restartWithoutCluster();
    expect((await list()).body.readUInt32BE(17)).to.equal(100);
    client.failure = undefined;
    await list();
    expect(await savedEntries()).to.equal(51);
  });

  it("is updated for renamed keys and removed objects, and is rewritten before it grows large", async () => {
    const keyId = await generate(1);
    const data = {
      token: "dns",
      kind: "data",
      label: "data",
      id: Buffer.of(),
      value: Buffer.of(1),
    } as const;
    const { objectId } = await client.storeObject(data);
    await list();
    expect(await savedEntries()).to.equal(2);
    await client.removeObject(objectId);
    await client.relabelKey(keyId, { label: "renamed" });
    await restart();
    await read("--label", "renamed");
    expect(await savedEntries()).to.equal(1);
    const { size } = statSync(file);
    client.addKeysForShow(600);
    await list();
    for (const key of (await client.keys("dns")).slice(1)) await client.destroyKey(key.keyId);
    await list();
    await generate(2);
    await list();
    expect(statSync(file).size).to.be.below(2 * size);
    await restartWithoutCluster();
    expect((await read("--label", "renamed")).code).to.equal(0);
  });

  it("keeps an entry that is set while the file is being loaded, and appends only changed entries", async () => {
    const entry = { id: "a", token: "dns", names: ["label a"], objects: [Buffer.of(1)] };
    const sizeAfter = async (names: string[]): Promise<number> => {
      const saved = new SavedObjects(file, "own", silentLogger);
      saved.set("a", { ...entry, names });
      await saved.write();
      expect(saved.entries.get("a")?.names).to.deep.equal(names);
      return statSync(file).size;
    };
    const size = await sizeAfter(entry.names);
    expect(await sizeAfter(entry.names)).to.equal(size);
    expect(await sizeAfter(["label b"])).to.be.above(size);
  });

  it("has no session keys", async () => {
    await generate(1, { bond: { owner: "other.1", ends: new Date(Date.now() + 3_600_000) } });
    await list();
    await restartWithoutCluster();
    expect((await list()).body.readUInt32BE(17)).to.equal(0);
  });

  const accidents: Record<string, () => string | void> = {
    emptied: () => writeFileSync(file, ""),
    "cut short": () => writeFileSync(file, readFileSync(file).subarray(0, -1)),
    changed: () =>
      writeFileSync(file, readFileSync(file, "latin1").replace("key 1", "key 9"), "latin1"),
    deleted: () => rmSync(file),
    "writable by others": () => chmodSync(file, 0o666),
    "another client's": () => "other",
  };
  for (const [what, accident] of Object.entries(accidents)) {
    it(`is ignored if it is ${what}, and rebuilt when the cluster returns`, async () => {
      await generate(1);
      await list();
      const identity = accident() ?? "own";
      await restartWithoutCluster(identity);
      expect((await list()).kind).to.equal(retry);
      client.failure = undefined;
      const stop = new AbortController();
      const saving = server?.keepObjectsSaved(client, stop.signal);
      await eventually("the file", async () => (await savedEntries(identity)) === 1);
      stop.abort();
      await saving;
    });
  }

  it("does not stop the daemon if it cannot be written", async () => {
    mkdirSync(file);
    await generate(1);
    expect((await read("--id", "01")).code).to.equal(0);
  });
});
