/** @module Calls about objects, names and PINs, as the daemon answers them. */
import { expect } from "chai";
import { constants, createHash, generateKeyPairSync, randomBytes, sign } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "../../src/base/log.js";
import { cka, ckm, cko, ckr } from "../../src/pkcs11-bridge/ckr.js";
import { handlesOf, privateObject, storedObject } from "../../src/pkcs11-bridge/objects.js";
import { Reader, Writer } from "../../src/pkcs11-bridge/rpc/codec.js";
import type { OpName } from "../../src/pkcs11-bridge/rpc/ops.js";
import { Pkcs11Server } from "../../src/pkcs11-bridge/server.js";
import { publicKeyMarker } from "../../src/pkcs11-bridge/stored-public-key.js";
import { eventually } from "../support/eventually.js";
import { FakeClient } from "./fake-client.js";
import { opNumber, RawModule } from "./raw-module.js";

const pin = "1234";

describe("the daemon's handling of PKCS#11 calls for objects and PINs", function () {
  this.timeout(60_000);
  let directory: string;
  let socketPath: string;
  let client: FakeClient;
  let server: Pkcs11Server;
  let module: RawModule;

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "thsm-p11-"));
    socketPath = join(directory, "daemon.sock");
    client = new FakeClient({ tokens: ["dns"] });
    server = new Pkcs11Server({
      socketPath,
      socketMode: 0o600,
      peers: "modes",
      maxConnections: 20,
      maxConnectionsPerApplication: 20,
      maxConnectionsPerUser: 20,
      drainMs: 300,
      log: silentLogger,
      client: () => client,
    });
    await server.listen();
    module = await RawModule.open(socketPath);
  });

  afterEach(async () => {
    module.close();
    await server.close();
    rmSync(directory, { recursive: true });
  });

  const numberAttribute = (type: number, value: bigint): Buffer =>
    new Writer().u32(type).u8(2).u16(8).u64(value).finish();

  it("gives an imported key no CKA_KEY_GEN_MECHANISM", async () => {
    const key = await client.generateKey({ token: "dns", label: "key", algorithm: "ed25519" });
    const unavailable = numberAttribute(cka.KEY_GEN_MECHANISM, 2n ** 64n - 1n);
    expect(privateObject(key).includes(unavailable)).to.equal(false);
    expect(privateObject({ ...key, isImported: true }).includes(unavailable)).to.equal(true);
  });

  it("lists an object as a data object if it is marked as a public key but contains no public key", async () => {
    const names = { token: "dns", kind: "data", label: "", id: Buffer.of() } as const;
    const fields = { application: publicKeyMarker };
    const object = await client.storeObject({ ...names, value: Buffer.from("no key"), fields });
    const isData = numberAttribute(cka.CLASS, BigInt(cko.DATA));
    expect(storedObject(object).includes(isData)).to.equal(true);
  });

  function storeBody(
    operation: Uint8Array,
    objectClass: number = cko.DATA,
    label = "note",
  ): Writer {
    return new Writer()
      .text("dns")
      .fixed(operation)
      .u32(objectClass)
      .u16(2)
      .u32(cka.LABEL)
      .text(label)
      .u32(cka.VALUE)
      .bytes(Buffer.from("value"));
  }

  /** `undefined`: the name stays. */
  function relabelBody(handle: bigint, label?: Uint8Array, id?: Uint8Array): Writer {
    const body = new Writer().text("dns").u64(handle);
    for (const name of [label, id]) {
      if (name === undefined) body.u8(0);
      else body.u8(1).bytes(name);
    }
    return body;
  }

  async function makeKey(): Promise<{ publicKey: bigint; privateKey: bigint }> {
    const { keyId } = await client.generateKey({ token: "dns", label: "key", modulusBits: 1024 });
    return handlesOf(keyId);
  }

  it("stores an object only once if the call is resent with the same operation id", async () => {
    await module.login("dns", pin);
    const operation = randomBytes(16);
    const first = await module.call("store", storeBody(operation));
    expect(first.code).to.equal(ckr.OK);
    const again = await module.call("store", storeBody(operation));
    expect(again.body.equals(first.body)).to.equal(true);
    expect(await client.objects("dns")).to.have.length(1);
    const other = await module.call("store", storeBody(randomBytes(16)));
    expect(other.body.equals(first.body)).to.equal(false);
    const handle = new Reader(first.body).u64();
    const gone = new Writer().text("dns").u64(handle);
    expect((await module.call("destroy", gone)).code).to.equal(ckr.OK);
    const repeated = new Writer().text("dns").u64(handle);
    expect((await module.call("destroy", repeated)).code).to.equal(ckr.OBJECT_HANDLE_INVALID);
    expect(await client.objects("dns")).to.have.length(1);
  });

  it("refuses to store a key, or a label that is not valid text", async () => {
    await module.login("dns", pin);
    for (const objectClass of [cko.PUBLIC_KEY, cko.PRIVATE_KEY, 0xffffffff]) {
      const body = storeBody(randomBytes(16), objectClass);
      expect((await module.call("store", body)).code).to.equal(ckr.ATTRIBUTE_VALUE_INVALID);
    }
    const body = new Writer().text("dns").fixed(randomBytes(16)).u32(cko.DATA).u16(1);
    body.u32(cka.LABEL).bytes(Uint8Array.of(0xff));
    expect((await module.call("store", body)).code).to.equal(ckr.ATTRIBUTE_VALUE_INVALID);
    expect(await client.objects("dns")).to.have.length(0);
  });

  it("relabels one half of a key pair or an object, and keeps unspecified attributes", async () => {
    await module.login("dns", pin);
    const { privateKey, publicKey } = await makeKey();
    const [before] = await client.keys("dns");
    expect((await module.call("relabel", relabelBody(privateKey, Buffer.from("b")))).code).to.equal(
      ckr.OK,
    );
    expect((await client.keys("dns"))[0]).to.include({ label: "b", id: before?.id });
    const id = Uint8Array.of(1, 2);
    expect((await module.call("relabel", relabelBody(publicKey, undefined, id))).code).to.equal(
      ckr.OK,
    );
    const [after] = await client.keys("dns");
    expect(after).to.include({ label: "b", id: before?.id });
    expect(after?.publicNames?.label).to.equal("key");
    expect(Buffer.from(after?.publicNames?.id ?? []).equals(id)).to.equal(true);
    const stored = await module.call("store", storeBody(randomBytes(16)));
    const handle = new Reader(stored.body).u64();
    expect((await module.call("relabel", relabelBody(handle, Buffer.from("c")))).code).to.equal(
      ckr.OK,
    );
    expect((await client.objects("dns"))[0]?.label).to.equal("c");
    const wrong = relabelBody(handle, Uint8Array.of(0xff));
    expect((await module.call("relabel", wrong)).code).to.equal(ckr.ATTRIBUTE_VALUE_INVALID);
    expect((await module.call("relabel", relabelBody(2n))).code).to.equal(
      ckr.OBJECT_HANDLE_INVALID,
    );
  });

  /** Handles of a key with names for each half; in a session unless that is 0. */
  async function makePair(session: bigint): Promise<{ publicKey: bigint; privateKey: bigint }> {
    const body = new Writer().text("dns").fixed(randomBytes(16)).text("private").text("i1");
    body.u16(1024).u8(0).text("public").text("i2").u64(session);
    const made = await module.call("generate-pair", body);
    expect(made.code).to.equal(ckr.OK);
    const reader = new Reader(made.body);
    return { publicKey: reader.u64(), privateKey: reader.u64() };
  }
  const destroy = async (handle: bigint): Promise<number> =>
    (await module.call("destroy", new Writer().text("dns").u64(handle))).code;
  /** How many objects a program sees. */
  const seen = async (by: RawModule): Promise<number> => {
    const { body } = await by.call("keys", new Writer().text("dns").fixed(Buffer.alloc(16)).u32(0));
    const reader = new Reader(body);
    reader.fixed(17);
    return reader.u32();
  };

  it("generates a key pair with separate labels for its public and private key", async () => {
    await module.login("dns", pin);
    await makePair(0n);
    const [key] = await client.keys("dns");
    expect(key).to.include({ label: "private" });
    expect(key?.publicNames?.label).to.equal("public");
    expect(Buffer.from(key?.publicNames?.id ?? []).toString()).to.equal("i2");
    expect(key?.owner).to.equal(undefined);
  });

  it("destroys the public and the private key in either order", async () => {
    await module.login("dns", pin);
    const one = await makeKey();
    expect(await seen(module)).to.equal(2);
    expect(await destroy(one.publicKey)).to.equal(ckr.OK);
    expect(await seen(module)).to.equal(1);
    expect(await destroy(one.publicKey)).to.equal(ckr.OBJECT_HANDLE_INVALID);
    expect(await destroy(one.privateKey)).to.equal(ckr.OK);
    expect(await destroy((await makeKey()).privateKey)).to.equal(ckr.OK);
    expect(await seen(module)).to.equal(0);
    expect(await client.keys("dns")).to.have.length(0);
  });

  it("hides a destroyed key of a shared token, schedules its deletion in 14 days, and shows it again if the deletion is cancelled", async () => {
    client.otherClients = ["standby"];
    await module.login("dns", pin);
    expect(await destroy((await makeKey()).privateKey)).to.equal(ckr.OK);
    expect(await seen(module)).to.equal(0);
    const [key] = await client.keys("dns");
    expect(key?.letGo).to.deep.equal(["fake"]);
    const days = (Date.parse(key?.ends ?? "") - Date.now()) / 86_400_000;
    expect(days).to.be.within(13.9, 14.1);
    // Who keeps it sees it again.
    await client.keepKey(key?.keyId ?? "");
    expect(await seen(module)).to.equal(2);
  });

  it("shows a session key only to the application that created it, and destroys the key with the session", async () => {
    await module.login("dns", pin);
    const other = await RawModule.open(socketPath);
    try {
      await other.login("dns", pin);
      await makePair(7n);
      const { privateKey } = await makePair(8n);
      expect([await seen(module), await seen(other)]).to.deep.equal([4, 0]);
      const signing = new Writer().text("dns").u64(privateKey);
      signing.u32(ckm.SHA256_RSA_PKCS).u8(3).u8(0).bytes(randomBytes(32));
      expect((await other.call("sign", signing)).code).to.equal(ckr.KEY_HANDLE_INVALID);
      expect((await module.call("sign", signing)).code).to.equal(ckr.OK);
      await module.call("end-session", new Writer().text("dns").u64(7n));
      expect([await seen(module), await seen(other)]).to.deep.equal([2, 0]);
      await module.call("logout", new Writer().text("dns"));
      await eventually("the key is destroyed", async () => (await client.keys("dns")).length === 0);
    } finally {
      other.close();
    }
  });

  for (const op of ["end-session", "destroy"] as const) {
    it(`keeps a session key that another thread makes permanent during ${op}`, async () => {
      await module.login("dns", pin);
      const { privateKey } = await makePair(7n);
      const [before] = await client.keys("dns");
      const endSessionKey = client.endSessionKey.bind(client);
      // The call sees the key as it was before the copy.
      client.endSessionKey = async (...key) => {
        await client.makeKeyPermanent(before?.keyId ?? "", {});
        return await endSessionKey(...key);
      };
      const body = new Writer().text("dns").u64(op === "destroy" ? privateKey : 7n);
      expect((await module.call(op, body)).code).to.equal(ckr.OK);
      expect(await client.keys("dns")).to.have.lengthOf(1);
    });
  }

  it("destroys a session key when its application has exited, before locking the client's identity", async () => {
    const own = await RawModule.open(socketPath);
    await module.login("dns", pin);
    await makePair(7n);
    module.close();
    await eventually("the key is destroyed", async () => (await client.keys("dns")).length === 0);
    await eventually("the identity is locked", () => !client.unlocked);
    module = own;
  });

  it("changes and stores nothing without a login", async () => {
    const { privateKey } = await makeKey();
    for (const [op, body] of [
      ["store", storeBody(randomBytes(16))],
      ["relabel", relabelBody(privateKey, Buffer.from("b"))],
      ["destroy", new Writer().text("dns").u64(privateKey)],
    ] as const) {
      expect((await module.call(op, body)).code, op).to.equal(ckr.USER_NOT_LOGGED_IN);
    }
    expect((await client.keys("dns"))[0]?.label).to.equal("key");
  });

  it("changes the PIN only with the correct old PIN, and only to valid text", async () => {
    const change = (from: Uint8Array, to: Uint8Array): Writer =>
      new Writer().text("dns").bytes(from).bytes(to);
    const [old, wanted] = [Buffer.from(pin), Buffer.from("5678")];
    const wrong = change(Buffer.from("no"), wanted);
    expect((await module.call("set-pin", wrong)).code).to.equal(ckr.PIN_INCORRECT);
    const noText = change(old, Uint8Array.of(0xff));
    expect((await module.call("set-pin", noText)).code).to.equal(ckr.PIN_INVALID);
    client.failure = "ERR_INVALID_CONFIG";
    const unwritable = await module.call("set-pin", change(old, wanted));
    expect(unwritable.code).to.equal(ckr.TOKEN_WRITE_PROTECTED);
    client.failure = undefined;
    expect(client.pin).to.equal(pin);
    const { code, body } = await module.call("set-pin", change(old, wanted));
    expect(code).to.equal(ckr.OK);
    const resume = new Writer().text("dns").bytes(new Reader(body).bytes());
    expect((await module.call("resume", resume)).code).to.equal(ckr.OK);
    expect((await module.login("dns", pin)).code).to.equal(ckr.PIN_INCORRECT);
  });

  it("resets the PIN only with the recovery passphrase, and only to a valid PIN", async () => {
    const code = Buffer.from("recovery");
    const check = (from: Uint8Array): Writer => new Writer().text("dns").bytes(from);
    const reset = (from: Uint8Array, to: Uint8Array): Writer => check(from).bytes(to);
    expect((await module.call("check-code", check(Buffer.from("no")))).code).to.equal(
      ckr.PIN_INCORRECT,
    );
    expect((await module.call("check-code", check(code))).code).to.equal(ckr.OK);
    const wanted = Buffer.from("5678");
    const wrong = reset(Buffer.from("no"), wanted);
    expect((await module.call("reset-pin", wrong)).code).to.equal(ckr.PIN_INCORRECT);
    for (const none of [Buffer.from("5"), Uint8Array.of(0xff)]) {
      expect((await module.call("reset-pin", reset(code, none))).code).to.equal(ckr.PIN_INVALID);
    }
    expect(client.pin).to.equal(pin);
    const { code: result, body } = await module.call("reset-pin", reset(code, wanted));
    // No ticket: the officer is not logged in as the user.
    expect([result, body.length]).to.deep.equal([ckr.OK, 0]);
    expect(client.pin).to.equal("5678");
  });

  it("limits the size of the public keys that callers supply", async () => {
    const input = new Writer().u32(1).u8(0).u8(0).bytes(Buffer.from("text"));
    const signature = new Writer().bytes(Buffer.alloc(512)).finish();
    for (const [modulusBytes, exponentBytes] of [
      [513, 3],
      [512, 9],
    ] as const) {
      const key = (): Writer =>
        new Writer().bytes(Buffer.alloc(modulusBytes, 255)).bytes(Buffer.alloc(exponentBytes, 3));
      const verify = key().fixed(input.finish()).fixed(signature);
      expect((await module.call("verify", verify)).code).to.equal(ckr.KEY_SIZE_RANGE);
      const encrypt = key().u32(1).u8(0).u8(0).bytes(Buffer.alloc(0)).bytes(Buffer.from("text"));
      expect((await module.call("encrypt", encrypt)).code).to.equal(ckr.KEY_SIZE_RANGE);
    }
  });

  it("returns CKR_SIGNATURE_INVALID if the RSA key is too short for the digest", async () => {
    const key = new Writer().bytes(Buffer.alloc(64, 255)).bytes(Buffer.of(1, 0, 1));
    const input = new Writer().u32(ckm.SHA512_RSA_PKCS).u8(5).u8(0).bytes(Buffer.alloc(64));
    const body = key.fixed(input.finish()).bytes(Buffer.alloc(64, 1));
    expect((await module.call("verify", body)).code).to.equal(ckr.SIGNATURE_INVALID);
  });

  it("verifies PSS with a key of 1023 bits", async () => {
    const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 1023 });
    const { n = "", e = "" } = publicKey.export({ format: "jwk" });
    const digest = createHash("sha256").update("text").digest();
    const input = new Writer().u32(ckm.SHA256_RSA_PKCS_PSS).u8(3).u8(32).bytes(digest).finish();
    const padding = constants.RSA_PKCS1_PSS_PADDING;
    for (let i = 0; i < 8; i++) {
      const options = { key: privateKey, padding, saltLength: 32 };
      const signature = sign("sha256", Buffer.from("text"), options);
      const key = new Writer()
        .bytes(Buffer.from(n, "base64url"))
        .bytes(Buffer.from(e, "base64url"));
      const body = key.fixed(input).bytes(signature);
      expect((await module.call("verify", body)).code).to.equal(ckr.OK);
    }
  });

  it("accepts any kind of log notice from the module, but only for a known token", async () => {
    for (const what of [1, 0, 255]) {
      expect((await module.call("note", new Writer().text("dns").u8(what))).code).to.equal(ckr.OK);
    }
    const elsewhere = new Writer().text("none").u8(1);
    expect((await module.call("note", elsewhere)).code).to.equal(ckr.TOKEN_NOT_RECOGNIZED);
  });

  it("closes the connection on a request body that is too short or too long", async () => {
    const bodies: Partial<Record<OpName, Writer>> = {
      relabel: relabelBody(1n, Buffer.from("b"), Buffer.from("c")),
      store: storeBody(randomBytes(16)),
      "set-pin": new Writer().text("dns").text("no").text("5678"),
      "check-code": new Writer().text("dns").text("no"),
      "reset-pin": new Writer().text("dns").text("no").text("5678"),
      note: new Writer().text("dns").u8(1),
    };
    for (const [op, body] of Object.entries(bodies) as [OpName, Writer][]) {
      const whole = body.finish();
      const wrong = Array.from(whole, (_, length) => whole.subarray(0, length));
      for (const bytes of [...wrong, Buffer.concat([whole, Buffer.alloc(1)])]) {
        const one = await RawModule.open(socketPath);
        one.request(opNumber(op), bytes);
        expect(await one.receive(), `${op}, ${bytes.length} bytes`).to.equal(undefined);
        one.close();
      }
    }
    expect((await module.login("dns", pin)).code).to.equal(ckr.OK);
  });
});
