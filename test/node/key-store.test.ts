import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { copyFile, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { KeyStore } from "../../src/node/vault/key-store.js";
import { codeOf } from "../support/errors.js";
import type { ShareBinding } from "../../src/node/vault/share-file.js";
import { leaksIn } from "../support/needles.js";

const share = Buffer.from("a key share that nobody may see".repeat(4));
const binding: ShareBinding = {
  key: "0123456789abcdef0123456789abcdef",
  epoch: 0,
  party: 1,
  proposal: "ab".repeat(32),
};
const other: ShareBinding = { ...binding, key: "f".repeat(32) };

describe("the encrypted key shares on a node's disk", () => {
  let dataDir: string;
  let store: KeyStore;
  beforeEach(async () => {
    dataDir = mkdtempSync(join(tmpdir(), "thsm-keys-"));
    store = await KeyStore.open(dataDir);
  });
  afterEach(() => rmSync(dataDir, { recursive: true, force: true }));

  const pathOf = ({ key, epoch, proposal }: ShareBinding): string =>
    join(dataDir, "keys", `${epoch === 0 ? key : `${key}-${proposal}`}.share`);
  it("are read back unchanged, also after a restart", async () => {
    await store.save(binding, share);
    expect(Buffer.from(await store.load(binding)).equals(share)).to.equal(true);
    const again = await KeyStore.open(dataDir);
    expect(again.keys).to.deep.equal([binding.key]);
    expect(Buffer.from(await again.load(binding)).equals(share)).to.equal(true);
  });

  it("are readable only by their owner, and encrypted differently each time", async () => {
    await store.save(binding, share);
    const once = await readFile(pathOf(binding));
    expect((await stat(pathOf(binding))).mode & 0o777).to.equal(0o600);
    const secrets = { text: "key share" };
    expect(leaksIn(once, secrets)).to.deep.equal([]);
    expect(leaksIn(await store.load(binding), secrets)).to.deep.equal(["text"]);
    await store.save(binding, share);
    expect((await readFile(pathOf(binding))).subarray(8).equals(once.subarray(8))).to.equal(false);
  });

  it("decrypt only for the key and dealing that they were stored for", async () => {
    await store.save(binding, share);
    for (const wrong of [
      { ...binding, epoch: 1 },
      { ...binding, party: 2 },
      { ...binding, proposal: "00".repeat(32) },
    ]) {
      if (pathOf(wrong) !== pathOf(binding)) await copyFile(pathOf(binding), pathOf(wrong));
      expect(await codeOf(store.load(wrong))).to.equal("ERR_INVALID_KEY_SHARE");
    }
    await copyFile(pathOf(binding), pathOf(other));
    expect(await codeOf(store.load(other))).to.equal("ERR_INVALID_KEY_SHARE");
    expect(await codeOf(store.load({ ...binding, key: "0".repeat(32) }))).to.equal(
      "ERR_INVALID_CONFIG",
    );
  });

  it("do not open with any byte changed, or cut short", async () => {
    await store.save(binding, share);
    const whole = await readFile(pathOf(binding));
    for (let at = 0; at < whole.length; at++) {
      const damaged = Buffer.from(whole);
      damaged[at] = (damaged[at] ?? 0) ^ 0x80;
      await writeFile(pathOf(binding), damaged);
      expect(await codeOf(store.load(binding)), `byte ${at}`).to.equal("ERR_INVALID_KEY_SHARE");
    }
    for (const length of [0, 7, 40, whole.length - 1]) {
      await writeFile(pathOf(binding), whole.subarray(0, length));
      expect(await codeOf(store.load(binding))).to.equal("ERR_INVALID_KEY_SHARE");
    }
  });

  it("cannot be decrypted with another node's secret, and a missing secret causes an error", async () => {
    await store.save(binding, share);
    await writeFile(join(dataDir, "secret"), Buffer.alloc(32), { mode: 0o600 });
    const wrong = await KeyStore.open(dataDir);
    expect(await codeOf(wrong.load(binding))).to.equal("ERR_INVALID_KEY_SHARE");
    await rm(join(dataDir, "secret"));
    expect(await codeOf(KeyStore.open(dataDir))).to.equal("ERR_INVALID_CONFIG");
  });

  it("can be stored for two dealings of one key at once", async () => {
    const redealt = { ...binding, epoch: 1, party: 2, proposal: "cd".repeat(32) };
    await store.save(binding, share);
    await store.save(redealt, share.toReversed());
    const again = await KeyStore.open(dataDir);
    expect(again.keys).to.deep.equal([binding.key, binding.key]);
    await again.erase(binding);
    expect([again.has(binding), again.has(redealt)]).to.deep.equal([false, true]);
    expect(Buffer.from(await again.load(redealt)).equals(share.toReversed())).to.equal(true);
  });

  it("keep their key listed until its last share is erased", async () => {
    const redealt = { ...binding, epoch: 1, proposal: "cd".repeat(32) };
    for (const one of [binding, binding, redealt, other]) await store.save(one, share);
    for (const one of [store, await KeyStore.open(dataDir)]) {
      const hashes = one.sharesOf(binding.key).map(({ proposal }) => proposal);
      expect(hashes).to.have.members([undefined, redealt.proposal]);
      expect(one.keys).to.have.members([binding.key, binding.key, other.key]);
    }
    await store.erase(binding);
    expect([store.has(binding), store.has(redealt)]).to.deep.equal([false, true]);
    expect(store.hasShareOf(binding.key)).to.equal(true);
    await store.erase(redealt);
    expect(store.hasShareOf(binding.key)).to.equal(false);
    expect(store.shares).to.deep.equal([{ key: other.key, proposal: undefined }]);
  });

  it("are not read if other users can read the node's secret file", async () => {
    chmodSync(join(dataDir, "secret"), 0o640);
    expect(await codeOf(KeyStore.open(dataDir))).to.equal("ERR_UNTRUSTED_FILE");
  });

  it("are removed on erasure, as are temporary files left by a crash", async () => {
    await store.save(binding, share);
    await writeFile(`${pathOf(other)}.0011.tmp`, share);
    await store.erase(binding);
    await store.erase(binding);
    expect(store.has(binding)).to.equal(false);
    const again = await KeyStore.open(dataDir);
    expect(await readdir(join(dataDir, "keys"))).to.deep.equal([]);
    expect(again.keys).to.deep.equal([]);
  });
});
