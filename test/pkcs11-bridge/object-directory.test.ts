/** @module Searches while the daemon has not read another process's change yet. */
import { expect } from "chai";
import { ObjectDirectory } from "../../src/pkcs11-bridge/object-directory.js";
import type { Selector } from "../../src/pkcs11-bridge/object-index.js";
import { FakeClient } from "./fake-client.js";

describe("a search of the daemon's objects", () => {
  let client: FakeClient, directory: ObjectDirectory;
  beforeEach(async () => {
    [client, directory] = [new FakeClient({ tokens: ["dns"], keyCount: 1 }), new ObjectDirectory()];
    await search();
  });

  const context = () => ({ client, application: { tag: "a" }, options: {} });

  async function search(selector?: Selector): Promise<string> {
    const request = { token: "dns", known: Buffer.alloc(16), first: 0, selector };
    return (await directory.page(context(), request)).toString("latin1");
  }

  for (const selector of [["label", "key 1"], undefined] as const) {
    const kind = selector ? "by name" : "for all objects";

    it(`${kind} finds a key that another process has just made`, async () => {
      client.catchUp = async () => client.addKeysForShow(1);
      expect(await search(selector)).to.include("key 1");
    });

    it(`${kind} has an answer while NATS fails or is silent`, async () => {
      const usual = await search(selector);
      client.catchUp = () => Promise.reject(new Error("no leader"));
      expect(await search(selector)).to.equal(usual);
      client.catchUp = () => new Promise(() => {});
      expect(await search(selector)).to.equal(usual);
    });
  }

  it("finds such a key although a certificate has its name", async () => {
    const names = { token: "dns", label: "key 1", id: Buffer.of(1) };
    await client.storeObject({ ...names, kind: "certificate", value: Buffer.of(0) } as never);
    const before = await search(["label", "key 1"]);
    client.catchUp = async () => client.addKeysForShow(1);
    expect(await search(["label", "key 1"])).to.have.length.above(before.length);
  });

  it("finds such a key before an application stores a second public key for it", async () => {
    client.catchUp = async () => client.addKeysForShow(1);
    expect(await directory.keys(context(), "dns", ["label", "key 1"])).to.have.length(1);
  });

  it("does not ask NATS for a known name, or without a connection", async () => {
    let asked = 0;
    client.catchUp = async () => void asked++;
    expect(await search(["label", "key 0"])).to.include("key 0");
    client.connected = false;
    expect(await search(["label", "key 1"])).not.to.include("key 1");
    expect(asked).to.equal(0);
  });
});
