/**
 * @module Looks for every secret of a cluster in all that it stores, logs and sends. Only what is
 * documented may be found: each secret in its own file, PIN and ticket on the module's socket.
 */
import { fromSeed } from "@nats-io/nkeys";
import { expect } from "chai";
import { createDecipheriv, generateKeyPairSync, randomBytes } from "node:crypto";
import { appendFileSync, readFileSync, writeFileSync } from "node:fs";
import { mkdir, readFile, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { fromBase64url } from "../../../src/base/util/encoding.js";
import { readIdentityFile } from "../../../src/identity/identity-file.js";
import { KeyStore } from "../../../src/node/vault/key-store.js";
import { thresholdKeyOf } from "../../../src/keys/threshold-key.js";
import { schemeOf } from "../../../src/scheme/index.js";
import type { Proposal } from "../../../src/streams/wire/key-event.js";
import { eventually } from "../../support/eventually.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { readHistory } from "../../support/history.js";
import { countInMemory } from "../../support/process-memory.js";
import { leaksIn, Needles, spellings, type Secret } from "../../support/needles.js";
import { configOf, sayAt } from "../../support/new-nodes.js";
import { reconstruct, toBytes, type WholeKey } from "./reconstruct.js";
import { Recorder } from "../../support/recorder.js";
import { Writer } from "../../../src/pkcs11-bridge/rpc/codec.js";
import { frame } from "../../../src/pkcs11-bridge/rpc/framing.js";
import { opNumber, RawModule } from "../../pkcs11-bridge/raw-module.js";
import { needs, root } from "../../support/needs.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { guardKey, holdCeremony } from "../guards/guarded-key.js";

const nodes = ["n1", "n2", "n3"];
/** A key that was made elsewhere, and is imported. */
const foreign = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
const passphrase = randomBytes(16).toString("hex");
/** The control: as a key's label, it travels wherever a leaked secret could, and each search must find it. */
const planted = randomBytes(16);
const isControl = (sighting: string): boolean => sighting.endsWith(": planted");

/** The running processes rename their temporary files. */
async function readUnlessGone(file: string): Promise<Buffer> {
  try {
    return await readFile(file);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return Buffer.alloc(0);
    throw error;
  }
}

describe("a cluster's secrets, such as shares, private keys and PINs,", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let key: KeyInfo;
  /** Its label is the control. */
  let labelled: KeyInfo;
  /** As it was dealt: its shares are refreshed, dealt anew and restored since. */
  let whole: WholeKey;
  const later: Secret[] = [];
  let secrets: Secret[];
  let needles: Needles;
  let broker: Recorder;
  let socket: Recorder;
  const said: Buffer[] = [];

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      async prepare({ dir }) {
        await putRecorderBefore(dir, "n1", "client");
        // As talkative as anybody may configure them.
        const configs = ["client/pkcs11d.toml", ...nodes.map((name) => `nodes/${name}/node.toml`)];
        for (const file of configs) appendFileSync(join(dir, file), 'logLevel = "debug"\n');
        appendFileSync(join(dir, "client/pkcs11d.toml"), "stayUnlocked = false\n");
      },
    });
    socket = await Recorder.start(cluster.path("s"), { path: join(cluster.dir, "pkcs11d.sock") });
    const conf = `socket = ${cluster.path("s")}\ntoken = dns\n`;
    await writeFile(cluster.path("recorded.conf"), conf);
    Object.assign(cluster.env, {
      THSM_PKCS11_CONF: cluster.path("recorded.conf"),
      THSM_PKCS11_DEBUG: "1",
    });
    key = await useEverything();
    secrets = await allSecrets();
    needles = new Needles(secrets);
  });
  after(async () => {
    Recorder.closeAll();
    await cluster.close();
  });

  /** From now on these members reach nats-server through a recorder. */
  async function putRecorderBefore(dir: string, ...members: string[]): Promise<void> {
    const url = /nats:\/\/127\.0\.0\.1:(\d+)/;
    const fileOf = (member: string): string =>
      join(dir, member === "client" ? member : `nodes/${member}`, "cluster.toml");
    const port = Number(url.exec(readFileSync(fileOf("client"), "utf8"))?.[1]);
    broker = await Recorder.start(0, { host: "127.0.0.1", port });
    for (const member of members) {
      const text = readFileSync(fileOf(member), "utf8");
      writeFileSync(fileOf(member), text.replace(url, `nats://127.0.0.1:${broker.port}`));
    }
  }

  async function keep(outcome: Promise<{ code: number; text: string }>): Promise<number> {
    const { code, text } = await outcome;
    said.push(Buffer.from(text));
    return code;
  }

  /** The main key's life mostly waits for the nodes, so the rest happens meanwhile. */
  async function useEverything(): Promise<KeyInfo> {
    await writeFile(cluster.path("s.txt"), "to sign");
    const client = await cluster.client();
    try {
      const [main] = await Promise.all([useMainKey(client), useOtherKeys(client)]);
      return main;
    } finally {
      await client.close();
    }
  }

  async function useOtherKeys(client: HsmClient): Promise<void> {
    await writeForeignKey();
    const flags = ["--label", "f", "--passphrase-source", cluster.path("passphrase")];
    const file = cluster.path("foreign.pem");
    expect(await keep(cluster.thsm("--debug", "key", "import", ...flags, file))).to.equal(0);
    const pair = ["--key-type", "rsa:1024", "--id", "02", "--label", planted.toString("hex")];
    expect(await keep(cluster.pkcs11Tool("--keypairgen", ...pair))).to.equal(0);
    labelled = await keyOf(client, planted.toString("hex"));
    await useEd25519(client);
    await useP256(client);
    const wrong = ["--module", cluster.module, "--token-label", "dns", "--login", "--pin", "0"];
    expect(await keep(cluster.run("pkcs11-tool", ...wrong, "-O"))).to.equal(1);
    await keep(cluster.thsm("key", "list"));
  }

  const keyOf = (client: HsmClient, label: string): Promise<KeyInfo> =>
    eventually(label, async () => (await client.keys("dns")).find((one) => one.label === label));

  async function useEd25519(client: HsmClient): Promise<void> {
    const generate = ["key", "generate", "--label", "e", "--algorithm", "ed25519", "--id", "03"];
    for (const call of [generate, ["sign", "--key", "e", cluster.path("s.txt")]]) {
      expect(await keep(cluster.thsm("--debug", ...call))).to.equal(0);
    }
    await keepElliptic(await keyOf(client, "e"), 0);
  }

  /** The life of a KSK with Knot's default policy. */
  async function useP256(client: HsmClient): Promise<void> {
    const pair = ["--key-type", "EC:prime256v1", "--id", "04", "--label", "ksk"];
    expect(await keep(cluster.pkcs11Tool("--keypairgen", ...pair))).to.equal(0);
    const ksk = await keyOf(client, "ksk");
    await keepElliptic(ksk, 0);
    await Promise.all([
      client.redealKeys({ wishes: [{ keyId: ksk.keyId, nodes }], reason: "a resharing" }),
      ...nodes.map((node) => sayAt(configOf(cluster, node), "a resharing")),
    ]);
    await keepElliptic(ksk, 1);
    const guarded = await guardKey(cluster, client, ksk);
    await holdCeremony(client, guarded);
    await keepElliptic(ksk, guarded.epoch);
  }

  async function useMainKey(client: HsmClient): Promise<KeyInfo> {
    const generate = ["--debug", "key", "generate", "--label", "k", "--bits", "1024", "--id", "01"];
    expect(await keep(cluster.thsm(...generate))).to.equal(0);
    const sign = ["--sign", "--id", "01", "-m", "SHA256-RSA-PKCS", "--input-file"];
    expect(await keep(cluster.pkcs11Tool(...sign, cluster.path("s.txt")))).to.equal(0);
    expect(
      await keep(cluster.thsm("--debug", "sign", "--key", "k", cluster.path("s.txt"))),
    ).to.equal(0);
    const found = await keyOf(client, "k");
    whole = await reconstruct(found, (await dealingOf(found, 0, "proposed")).hash, dataDirs());
    expect(await keep(cluster.thsm("--debug", "key", "refresh", "k"))).to.equal(0);
    await keepShares("joint-recorded", found, 1);
    await redealAndRestore(found);
    return found;
  }

  const dataDirs = (): string[] => nodes.map((name) => join(cluster.dir, "nodes", name, "data"));

  /** Of the newest dealing, before the next one has its shares erased. `type` shows who has dealt. */
  async function dealingOf({ keyId }: KeyInfo, epoch: number, type: string) {
    const body = (await storedBodies(cluster, "THSM_KEY", type)).findLast(
      (one) => one["key"] === keyId,
    );
    if (body === undefined) throw new Error(`the key was not ${type}`);
    const hash = String(body["messageHash"]);
    const shares = await Promise.all(
      dataDirs().map(async (dataDir, i) =>
        (await KeyStore.inspect(dataDir)).load({ key: keyId, epoch, party: i + 1, proposal: hash }),
      ),
    );
    return { record: body as unknown as Proposal, hash, shares };
  }

  async function keepShares(type: string, of: KeyInfo, epoch: number): Promise<void> {
    for (const [i, share] of (await dealingOf(of, epoch, type)).shares.entries())
      later.push({ name: `s${i + 1} of epoch ${epoch}`, bytes: Buffer.from(share.subarray(-96)) });
  }

  /** The private scalar, and the shares with their subset keys, which follow a header of six bytes. */
  async function keepElliptic(of: KeyInfo, epoch: number): Promise<void> {
    const { record, shares } = await dealingOf(of, epoch, "joint-recorded");
    for (const [i, share] of shares.entries())
      later.push({
        name: `x${i + 1} of ${of.label}, epoch ${epoch}`,
        bytes: Buffer.from(share.subarray(6)),
      });
    const scalar = await schemeOf(record)!.recover!(thresholdKeyOf(record), shares.slice(1));
    later.push({ name: `key ${of.label}`, bytes: Buffer.from(scalar.subarray(-32)) });
  }

  /** Where k shares travel, and the whole key goes into a file and comes out of it. */
  async function redealAndRestore(of: KeyInfo): Promise<void> {
    let screen = "";
    const thsm = async (...parameters: string[]): Promise<void> => {
      const { code, text } = await cluster.thsmOnScreen(
        (more) => (screen += more),
        "--debug",
        ...parameters,
      );
      said.push(Buffer.from(text));
      expect(code, text).to.equal(0);
    };
    const people = ["anna", "bert", "carla"];
    const [backups, stick] = [join(cluster.dir, "backups"), cluster.path("stick")];
    for (const name of people) {
      await thsm(
        "custodian",
        "create",
        "--name",
        name,
        "--out",
        cluster.path("custodians"),
        "--passphrase-out",
        cluster.path(name),
      );
    }
    const guard = [
      "--custodians",
      ...people.map((name) => cluster.path(`custodians/${name}.custodian.toml`)),
    ];
    await Promise.all([
      thsm("key", "redeal", "k", "--dealer", "--reason", "a backup", ...guard, "--backup", backups),
      ...nodes.map((node) => sayAt(configOf(cluster, node), "a backup")),
    ]);
    await keepShares("redealt", of, 2);

    await mkdir(stick);
    screen = "";
    const answer = async (): Promise<void> => {
      const fingerprint = await eventually(
        "a request",
        () => /^ *fingerprint (.+)\n/m.exec(screen)?.[1],
      );
      const request = (await filesBelow(stick)).find((file) => file.endsWith(".request")) ?? "";
      for (const name of people.slice(1)) {
        for (const file of await filesBelow(stick)) said.push(await readFile(file));
        const own = [
          "--key",
          cluster.path(`custodians/${name}.custodian.key`),
          "--passphrase-source",
          cluster.path(name),
        ];
        await thsm("custodian", "approve", ...own, "--fingerprint", fingerprint, request);
      }
    };
    await Promise.all([thsm("backup", "restore", "--all", "--exchange", stick, backups), answer()]);
    await keepShares("redealt", of, 3);
  }

  /** Outside of the cluster's directory, which is looked through. */
  async function writeForeignKey(): Promise<void> {
    const cipher = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase } as const;
    await writeFile(cluster.path("foreign.pem"), foreign.export(cipher));
    await writeFile(cluster.path("passphrase"), passphrase, { mode: 0o600 });
  }

  function foreignSecrets(): Secret[] {
    const { p = "", q = "", d = "" } = foreign.export({ format: "jwk" });
    const numbers = Object.entries({ p, q, d }).map(([name, text]) => ({
      name: `imported ${name}`,
      bytes: Buffer.from(text, "base64url"),
    }));
    return [...numbers, { name: "passphrase", bytes: Buffer.from(passphrase), isText: true }];
  }

  async function allSecrets(): Promise<Secret[]> {
    const found: Secret[] = [
      ...whole.shares.map((share, i) => ({ name: `s${i + 1}`, bytes: toBytes(share) })),
      { name: "d", bytes: toBytes(whole.d) },
      // Its upper half is N/4's: everybody knows it.
      { name: "m", bytes: toBytes(whole.m).subarray(-64) },
      { name: "p", bytes: toBytes(whole.p) },
      { name: "q", bytes: toBytes(whole.q) },
      { name: "p'", bytes: toBytes((whole.p - 1n) / 2n) },
      { name: "q'", bytes: toBytes((whole.q - 1n) / 2n) },
      { name: "pin", bytes: Buffer.from(cluster.pin), isText: true },
      ...later,
      { name: "planted", bytes: planted },
    ];
    for (const node of nodes) {
      const at = join(cluster.dir, "nodes", node);
      const identity = JSON.parse(await readFile(join(at, "identity.json"), "utf8")) as {
        secret: string;
      };
      found.push({ name: `secret of ${node}`, bytes: await readFile(join(at, "data/secret")) });
      found.push({
        name: `seed of ${node}`,
        bytes: Buffer.from(fromBase64url(identity.secret, "")),
      });
    }
    found.push(...(await clientSecrets()), ...foreignSecrets());
    for (const folder of [
      "client",
      "auditor",
      "operator",
      "provisioner",
      ...nodes.map((n) => `nodes/${n}`),
    ]) {
      for (const name of await readdir(join(cluster.dir, folder))) {
        if (!name.endsWith(".nk")) continue;
        const seed = (await readFile(join(cluster.dir, folder, name))).toString("utf8").trim();
        found.push({ name: `${folder}/${name}`, bytes: Buffer.from(seed), isText: true });
        const raw = Buffer.from(fromSeed(new TextEncoder().encode(seed)).getSeed());
        expect(raw.toString("utf8")).to.equal(seed);
      }
    }
    return found;
  }

  /** The seed of the client's identity, and the ticket that opens it. */
  async function clientSecrets(): Promise<Secret[]> {
    const path = join(cluster.dir, "client/identity.json");
    const { ticket } = await (await readIdentityFile(path)).open(cluster.pin);
    const content = JSON.parse(await readFile(path, "utf8")) as Record<string, string>;
    const sealed = fromBase64url(content["secret"] ?? "", "");
    const decipher = createDecipheriv(
      "aes-256-gcm",
      ticket,
      fromBase64url(content["nonce"] ?? "", ""),
    );
    const seed = decipher.update(sealed.subarray(0, -16));
    return [
      { name: "ticket", bytes: Buffer.from(ticket) },
      { name: "seed of c1", bytes: seed },
    ];
  }

  async function filesBelow(directory: string): Promise<string[]> {
    const entries = await readdir(directory, { recursive: true, withFileTypes: true });
    return entries.filter((one) => one.isFile()).map((one) => join(one.parentPath, one.name));
  }

  it("would be detected by the tests' search for leaks, whole or in fragments, in every encoding", () => {
    for (const { name, bytes, isText } of secrets) {
      const piece =
        isText === true
          ? bytes
          : bytes.subarray(16, 32).length === 16
            ? bytes.subarray(16, 32)
            : bytes.subarray(0, 16);
      for (const [spelling, spell] of Object.entries(spellings)) {
        for (const [index, spelt] of spell(piece).entries()) {
          const noise = randomBytes(1000 + index);
          const haystack = Buffer.concat([noise, Buffer.from(" "), spelt, Buffer.from(" "), noise]);
          expect(needles.find(haystack), `${name} in ${spelling}`).to.include(name);
        }
      }
      const message = Buffer.from(JSON.stringify({ x: bytes.toString("base64url") }));
      expect(needles.find(message), name).to.include(name);
    }
    expect(needles.find(randomBytes(100_000))).to.deep.equal([]);
  });

  it("appear only in their own files, and not in the store, journals, logs or configuration", async () => {
    const found: string[] = [];
    const files = await filesBelow(cluster.dir);
    for (const file of files) {
      for (const name of needles.find(await readUnlessGone(file))) {
        found.push(`${file.slice(cluster.dir.length + 1)}: ${name}`);
      }
    }
    const own = [
      "client/pin: pin",
      ...nodes.flatMap((n) => [
        `nodes/${n}/data/secret: secret of ${n}`,
        `nodes/${n}/identity.json: seed of ${n}`,
      ]),
      ...secrets.flatMap(({ name }) => (name.endsWith(".nk") ? [`${name}: ${name}`] : [])),
    ];
    for (const place of ["nats/store/", "nodes/n1/data/"])
      expect(found.filter(isControl).join(), "the control").to.include(place);
    expect(found.filter((one) => !isControl(one)).toSorted()).to.deep.equal(own.toSorted());
    // No program logs labels, so that key's ID is the control for the logs.
    const id = Buffer.from(labelled.keyId, "hex");
    for (const name of [...nodes, "pkcs11d"])
      expect(leaksIn(await cluster.log(name), { id }), name).to.deep.equal(["id"]);
    // What was looked at is what there is: streams, logs, journals, shares.
    for (const part of [
      "nats/store/",
      "log/pkcs11d.log",
      "data/journal/",
      "backups/",
      `${key.keyId}-`,
    ]) {
      expect(
        files.some((file) => file.includes(part)),
        part,
      ).to.equal(true);
    }
  });

  it("are in no stored message", async () => {
    const history = await readHistory(cluster);
    expect(history.length).to.be.greaterThan(20);
    const found = history.flatMap(({ payload, stream, seq }) =>
      needles.find(Buffer.from(payload)).map((name) => `${stream} ${seq}: ${name}`),
    );
    expect(found.some(isControl)).to.equal(true);
    expect(found.filter((one) => !isControl(one))).to.deep.equal([]);
  });

  it("are not sent to nats-server", () => {
    const { bytes } = broker;
    expect(bytes.includes("HPUB thsm.v1.deal.n1.")).to.equal(true);
    expect(bytes.includes("HPUB thsm.v1.share.n1.c1.")).to.equal(true);
    expect(bytes.includes("HPUB thsm.v1.prep.n1.n2.piece")).to.equal(true);
    expect(needles.find(bytes)).to.deep.equal(["planted"]);
  });

  it("do not cross the module's socket, except for the PIN and the login ticket", () => {
    expect(needles.find(socket.bytes)).to.deep.equal(["pin", "planted", "ticket"]);
  });

  // Our processes show their memory to root only.
  const count = (wanted: Uint8Array | string): number => {
    const run = readFileSync(join(cluster.dir, "run/pkcs11d.json"), "utf8");
    return countInMemory((JSON.parse(run) as { pid: number }).pid, Buffer.from(wanted));
  };

  needs(root).it("are not in the daemon's memory a moment after the last logout", async () => {
    expect(count("pkcs11d.sock")).to.be.greaterThan(0);
    for (const wanted of ["pin", "ticket", "seed of c1"]) {
      const bytes = secrets.find(({ name }) => name === wanted)?.bytes ?? "";
      await eventually(`${wanted} to be gone`, () => count(bytes) === 0);
    }
  });

  needs(root).it(
    "are not in the daemon's memory once a login is answered, not even in freed memory",
    async () => {
      const module = await RawModule.open(join(cluster.dir, "pkcs11d.sock"));
      const pin = randomBytes(16).toString("hex");
      await module.login("other", pin.padStart(30_000));
      // This shows that the first call has ended. It overwrites only the start of a reused read buffer.
      await module.login("other", "0");
      const found = count(pin);
      module.close();
      expect(found).to.equal(0);
    },
  );

  const request = (op: number, pin: string) =>
    frame(new Writer().u32(1).u8(op).u32(60_000).text("other").text(pin).finish());
  const login = (pin: string) => request(opNumber("login"), pin);

  needs(root).it(
    "are found in the daemon's memory while their request is only partly received (positive control)",
    async () => {
      const pin = randomBytes(16).toString("hex");
      const module = await RawModule.open(join(cluster.dir, "pkcs11d.sock"));
      module.socket.write(login(`${pin}.`).subarray(0, -1));
      await eventually("the PIN", () => count(pin) > 0).finally(() => module.close());
    },
  );

  for (const [kind, bytesWith] of Object.entries({
    "an unknown operation": (pin: string) => request(255, pin),
    "a truncated frame": (pin: string) => login(`${pin}.`).subarray(0, -1),
    "a frame before an invalid one": (pin: string) => Buffer.concat([login(pin), Buffer.alloc(4)]),
  })) {
    needs(root).it(`are not in the daemon's memory after ${kind}`, async () => {
      const pin = randomBytes(16).toString("hex");
      const module = await RawModule.open(join(cluster.dir, "pkcs11d.sock"));
      module.socket.end(bytesWith(pin));
      while ((await module.receive()) !== undefined);
      module.close();
      await eventually("the PIN to be gone", () => count(pin) === 0);
    });
  }

  it("appear in no program's output", () => {
    expect(said.every(({ length }) => length > 0)).to.equal(true);
    expect(needles.find(Buffer.concat(said))).to.deep.equal(["planted"]);
  });
});
