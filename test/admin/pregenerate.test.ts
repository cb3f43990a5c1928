/** @module The key tags of a batch. A real dealer repeats one too rarely, so this one offers prepared moduli. */
import { expect } from "chai";
import type { KeyInfo } from "../../src/client/index.js";
import { dealBatch } from "../../src/admin/key/pregenerate.js";

/** Moduli with the same `tag` have the same key tag. */
function keyWith(label: string, tag: number, variant: number): KeyInfo {
  const modulus = Buffer.alloc(128, 0x81);
  modulus.writeUInt16BE(tag, 2 + 2 * variant);
  const names = { label, keyId: `${tag}-${variant}`, id: "01", token: "dns", state: "active" };
  const numbers = {
    algorithm: "rsa",
    modulus,
    publicExponent: Buffer.of(1, 0, 1),
    modulusBits: 1024,
  };
  return { ...names, ...numbers, policy: {}, exposures: [], lacking: [], letGo: [] } as never;
}

/** Deals two ZSKs from the offered tags. */
async function batchWith(existing: readonly KeyInfo[], tags: readonly number[]) {
  const offers = tags.map((tag, i) => keyWith("", tag, 10 + i));
  const catalog = {
    summaries: () => existing,
    get: (id: string) => existing.find(({ keyId }) => keyId === id),
  };
  const warnings: string[] = [];
  const kinds = [{ role: "ZSK", bits: 1024, count: 2 }] as const;
  const keys = await dealBatch(
    { name: "ceremony", keyCatalog: () => Promise.resolve(catalog as never) },
    { name: "y2", token: "dns", zones: ["a.test."], clients: ["ns1"], kinds },
    ({ label, acceptsPublicKey = () => true }) => {
      const taken = offers.splice(0, offers.findIndex(acceptsPublicKey) + 1);
      return Promise.resolve({ ...taken.at(-1)!, label });
    },
    (text) => warnings.push(text),
  );
  return { tags: keys.map(({ keyId }) => parseInt(keyId)), warnings };
}

describe("a batch of keys in advance", () => {
  it("has no key tag twice", async () => {
    expect((await batchWith([], [100, 100, 200])).tags).to.deep.equal([100, 200]);
  });

  it("avoids the tags of the zone's earlier batches, and of keys whose zone is unknown", async () => {
    const existing = [
      keyWith("a.test:y1:zsk1", 100, 0),
      keyWith("knot", 200, 0),
      keyWith("b.test:y1:zsk1", 300, 0),
    ];
    expect((await batchWith(existing, [100, 200, 300, 400])).tags).to.deep.equal([300, 400]);
  });

  it("keeps existing keys with the same tag, and warns of them", async () => {
    const existing = [keyWith("a.test:y2:zsk1", 100, 0), keyWith("a.test:y2:zsk2", 100, 1)];
    const { tags, warnings } = await batchWith(existing, []);
    expect(tags).to.deep.equal([100, 100]);
    expect(warnings[0]).to.include("a.test:y2:zsk1 has the same key tag as a.test:y2:zsk2");
  });
});
