/** @module A key is found by every name that thsm or a signer prints for it. */
import { expect } from "chai";
import type { HsmClient } from "../../src/client/index.js";
import { keyTagOf } from "../../src/dns/dnskey.js";
import { chooseKey } from "../../src/admin/key/choose-key.js";
import { chooseDestroyed, idToDestroy } from "../../src/admin/key/select.js";
import { failure } from "../support/errors.js";

function keyWith(digit: string, label: string, id: string, state: string = "active") {
  const point = Buffer.alloc(32, digit);
  const policy = { encodings: [], hashes: [] };
  return { keyId: digit.repeat(32), label, id, state, token: "dns", point, policy };
}

describe("the selection of a key by a name on the command line", () => {
  const ksk = keyWith("a", "example.com. KSK", "0f".repeat(20));
  const zsk = keyWith("b", "zsk", "1e".repeat(16));
  const old = keyWith("c", "old", "2d".repeat(20), "destroyed");
  const keys = [
    ksk,
    zsk,
    old,
    keyWith("d", "other", zsk.keyId),
    keyWith("e", "short", "dddd"),
    keyWith("f", "next", "01"),
    keyWith("1", "01", "02", "destroyed"),
  ];
  const tag = keyTagOf({ flags: 257, algorithm: 15, key: ksk.point });
  const client = {
    tokens: ["dns"],
    keyCatalog: async () => ({
      summaries: () => keys,
      get: (id: string) => keys.find(({ keyId }) => keyId === id),
    }),
    keys: async () => keys.filter((one) => one !== old),
    destroyedKeys: async () => [{ ...old, isRevivable: true }],
  } as unknown as HsmClient;

  it("accepts the key's label, key id, CKA_ID and key tag", async () => {
    const tags = ["", "example.com KSK ", "Kexample.com.+015+", "example.com/ED25519/"];
    const ids = ["AAAA", ksk.id, Array(20).fill("0F").join(":")];
    for (const name of [ksk.label, ...ids, ...tags.map((start) => `${start}${tag}`)])
      expect((await chooseKey(client, undefined, name)).keyId, name).to.equal(ksk.keyId);
    for (const name of ["", "aaa", "0f0f", old.id, `${tag + 7}`])
      await failure(chooseKey(client, undefined, name), "ERR_UNKNOWN_KEY");
  });

  it("does not let one key's CKA_ID hide another key's key id", async () => {
    expect((await chooseKey(client, undefined, zsk.keyId)).keyId).to.equal(zsk.keyId);
  });

  it("refuses a name as ambiguous if it is one key's CKA_ID and the beginning of another key's key id", async () => {
    await failure(chooseKey(client, undefined, "dddd"), "ERR_INVALID_ARGUMENT");
  });

  it("refuses to destroy a key by a CKA_ID that is also the label of an already destroyed key", async () => {
    await failure(idToDestroy(client, undefined, "01"), "ERR_INVALID_ARGUMENT");
  });

  it("refuses to destroy a key by a name that also matches another key", async () => {
    expect(tag).to.be.above(999);
    const prefixed = { ...keyWith("2", "prefixed", "22"), keyId: `${tag}`.padEnd(32, "2") };
    const others = [prefixed, keyWith("3", "gone", "eeee", "destroyed"), keyWith("4", "22", "44")];
    keys.push(...others);
    try {
      await failure(chooseKey(client, undefined, `${tag}`), "ERR_INVALID_ARGUMENT");
      for (const name of [`${tag}`, "eeee", "22"])
        await failure(idToDestroy(client, undefined, name), "ERR_INVALID_ARGUMENT");
    } finally {
      keys.splice(-others.length);
    }
  });

  it("accepts every kind of name except the key tag to destroy or revive a key", async () => {
    expect(await idToDestroy(client, undefined, zsk.id)).to.equal(zsk.keyId);
    expect(await idToDestroy(client, undefined, old.keyId)).to.equal(old.keyId);
    await failure(idToDestroy(client, undefined, `${tag}`), "ERR_UNKNOWN_KEY");
    expect((await chooseDestroyed(client, undefined, old.id))?.keyId).to.equal(old.keyId);
  });
});
