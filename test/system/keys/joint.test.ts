/** @module Keys without a dealer on real nodes: generation, refresh, resharing, the certificate, backups and restores. */
import { createHash, verify } from "node:crypto";
import { readdir, readFile, writeFile, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { tmpdir } from "node:os";
import { expect } from "chai";
import {
  exportCertificate,
  type KeyCertificate,
} from "../../../src/audit/certificate/certificate.js";
import { verifyCertificate } from "../../../src/audit/certificate/verify.js";
import {
  connect,
  dnskeyOf,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
  type RestoreOptions,
} from "../../../src/client/index.js";
import { carry, type CarriedMessage } from "../../../src/streams/wire/carried.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
import { EnvelopeCollector } from "../../../src/client/changes/envelopes.js";
import { KeyRecords } from "../../../src/client/keys/key-records.js";
import { PublicKeys } from "../../../src/client/restore/public-keys.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import type { CustodianKey } from "../../../src/keys/custodians/custodian-key.js";
import {
  jointBackupBytes,
  encryptEnvelope,
  readBackupFile,
  type JointBackup,
} from "../../../src/keys/custodians/joint-backup.js";
import { createCustodian, openCustodian } from "../../../src/keys/custodians/key-file.js";
import { answerText, readRequest } from "../../../src/keys/custodians/restore-request.js";
import { envelopeMessage, type SentEnvelope } from "../../../src/streams/channels/share-channel.js";
import { clusterStatus } from "../../../src/health/index.js";
import {
  auditorName,
  nodeNames,
  retire,
  startCluster,
  type TestCluster,
} from "../../support/cluster.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { run } from "../../support/run.js";
import { commandsOf } from "../../support/verify-page.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { needs, slow } from "../../support/needs.js";
import { AdminConsole } from "../../support/console.js";
import { runThsm } from "../../support/commands.js";
import { NatsProxy, type Packet } from "../../support/proxy.js";
import { replacements } from "../../support/replace.js";
import { sayAt } from "../../support/new-nodes.js";

describe("joint dealing on real nodes", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let nodes: NodeProcess[] = [];
  let client: HsmClient;
  /** Between the client and NATS. */
  let proxy: NatsProxy;
  let directory: string;
  let custodians: CustodianKey[];

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), "thsm-backups-"));
    custodians = await Promise.all(
      ["anna", "bert", "carla"].map(async (name) => {
        const save = (code: string) =>
          writeFile(join(directory, `${name}.code`), code, { mode: 0o600 });
        const { keyFile, code } = await createCustodian(directory, name, save);
        return await openCustodian(keyFile, () => Promise.resolve(code));
      }),
    );
    const listed = custodians.map(({ name, key }) => `{ name = "${name}", key = "${key}" }`);
    cluster = await startCluster({
      isManaged: true,
      keys: [`custodians = [${listed.join(", ")}]`],
    });
    nodes = await Promise.all(
      nodeNames.map(async (name) => startServing(await cluster.configure(name))),
    );
    proxy = await NatsProxy.start(cluster.server.url);
    const file = join(cluster.dir, "cluster.toml");
    const text = await readFile(file, "utf8");
    await writeFile(file, text.replace(`:${new URL(cluster.server.url).port}`, `:${proxy.port}`));
    client = await connect({ configFile: await cluster.clientConfig("eve") });
  });
  after(async () => {
    await client.close();
    await cluster.settled();
    const audit = await thsm("audit", "verify", "--as", await cluster.clientConfig("aud"));
    proxy.close();
    for (const node of nodes) await node.kill();
    await cluster.stop();
    await rm(directory, { recursive: true });
    expect(audit.code, audit.text).to.equal(0);
  });

  const thsm = (...words: string[]) => runThsm(words);
  const generate = (algorithm: KeyInfo["algorithm"], more = {}) =>
    client.generateKey({
      token: "other",
      label: algorithm,
      algorithm,
      ...(algorithm === "rsa" ? { modulusBits: 1024 } : {}),
      ...more,
    });
  const certificateOf = ({ keyId }: KeyInfo) =>
    exportCertificate(join(cluster.dir, "eve.toml"), keyId);

  async function expectSigning(key: KeyInfo): Promise<void> {
    const { keyId, algorithm } = key;
    const text = Buffer.from("text");
    const digest = { hash: "sha256", data: createHash("sha256").update(text).digest() } as const;
    const input = {
      rsa: { encoding: "pkcs1v15", ...digest },
      p256: { encoding: "ecdsa", ...digest },
      p384: { encoding: "ecdsa", ...digest },
      ed25519: { encoding: "eddsa", data: text },
    } as const;
    const session = await client.openSession("other", "test");
    const signature = await session.sign({ keyId, ...input[algorithm] });
    await session.close();
    const publicKey = { key: publicKeyObject(key), dsaEncoding: "ieee-p1363" } as const;
    expect(verify(algorithm === "ed25519" ? null : "sha256", text, publicKey, signature)).to.equal(
      true,
    );
  }

  async function redeal({ keyId }: Pick<KeyInfo, "keyId">, to: readonly string[], more = {}) {
    const approvals: Promise<void>[] = [];
    const approve = async (node: string, hash: string) =>
      (await AdminConsole.open(join(cluster.dir, `${node}.toml`))).submit(hash, "approve");
    let hash = "";
    const [result] = await client.redealKeys({
      wishes: [{ keyId, nodes: to, threshold: 3 }],
      reason: "test",
      onProgress: (progress) => ({ hash } = progress),
      onFingerprint: (asked) => approvals.push(...asked.nodes.map((node) => approve(node, hash))),
      ...more,
    });
    await Promise.all(approvals);
    return result;
  }

  async function shareCounts({ keyId }: KeyInfo): Promise<number[]> {
    const lists = await Promise.all(
      nodeNames.map((node) => readdir(join(cluster.dir, `data-${node}`, "keys"))),
    );
    return lists.map((files) => files.filter((file) => file.startsWith(keyId)).length);
  }

  for (const algorithm of ["ed25519", "p256", "p384", "rsa"] as const) {
    // The tests of backups also refresh and reshare a P-384 key.
    needs(algorithm !== "p256" && slow).it(
      `refreshes a ${algorithm} key, moves it to three nodes and back, and erases the old shares`,
      async () => {
        const key = await generate(algorithm);
        const { keyId } = key;
        const done = { keyId, pending: [], unconfirmed: [] };
        expect(key.epoch).to.equal(0);
        expect(await client.refreshKeys({ keyIds: [keyId] })).to.deep.equal([
          { ...done, epoch: 1 },
        ]);
        const three = ["n5", "n3", "n4"];
        expect(await redeal(key, three)).to.deep.equal({
          ...done,
          epoch: 2,
          threshold: 3,
          nodes: three,
        });
        expect(await shareCounts(key)).to.deep.equal([0, 0, 1, 1, 1]);
        expect(await redeal(key, nodeNames)).to.deep.include({ ...done, epoch: 3 });
        await expectSigning(key);
        const { exposures = [] } =
          (await client.keys("other")).find((one) => one.keyId === keyId) ?? {};
        expect(exposures.map(({ kind }) => kind)).to.deep.equal(
          algorithm === "rsa" ? ["dealt"] : [],
        );
        expect((await client.destroyKey(keyId)).pending).to.deep.equal([]);
        expect(await shareCounts(key)).to.deep.equal([0, 0, 0, 0, 0]);
      },
    );
  }

  it("lets an auditor recombine a reshared RSA key's signature as docs/security/verify.md says", async () => {
    expect(await redeal(await generate("rsa"), nodeNames)).to.include({ epoch: 1 });
    const [auditor, out] = [await cluster.clientConfig("aud"), join(cluster.dir, "export")];
    await cluster.settled();
    await thsm("audit", "export", out, "--as", auditor);
    // The newest result is the test signature of the resharing.
    const script = commandsOf("Verify an export", -2).replace(
      "THSM_AUDIT.ndjson | head",
      "THSM_AUDIT.ndjson | tail",
    );
    const { text } = await run("bash", ["-c", `cd ${out}\n${script}\nfield "$dealing" purpose`]);
    expect(text).to.contain("the shares make the signature\nredeal");
  });

  it("gives a share to a node that missed the generation", async () => {
    await nodes[1]?.stop();
    const key = await generate("p256");
    nodes[1] = await startServing(join(cluster.dir, "n2.toml"));
    expect(await shareCounts(key)).to.deep.equal([1, 0, 1, 1, 1]);
    expect(await redeal(key, nodeNames)).to.deep.include({ epoch: 1, pending: [] });
    expect(await shareCounts(key)).to.deep.equal([1, 1, 1, 1, 1]);
  });

  it("waits for no other client of the token, but acknowledges another client's change, for which 0.6.0 waits", async () => {
    const open = async (name: string) => connect({ configFile: await cluster.clientConfig(name) });
    const [alice, bob] = await Promise.all([open("alice"), open("bob")]);
    const said: string[] = [];
    const auditor = await cluster.connect(auditorName);
    auditor.subscribe("thsm.v1.key.*", {
      callback: (_, { data }) => void said.push(Buffer.from(data).toString()),
    });
    const untilBobSays = (type: string) =>
      eventually(type, () => said.some((one) => one.includes(type) && one.includes('"bob"')));
    try {
      const options = { token: "zones", label: "shared", modulusBits: 1024 };
      const [first, second] = [await alice.generateKey(options), await alice.generateKey(options)];
      const refresh = async ({ keyId }: KeyInfo) =>
        (await alice.refreshKeys({ keyIds: [keyId] }))[0];
      nodes[0]!.child.kill("SIGSTOP");
      const refreshing = refresh(first);
      await untilBobSays("joint-known").finally(() => nodes[0]!.child.kill("SIGCONT"));
      expect(await refreshing).to.include({ epoch: 1 });

      const ending = new AbortController();
      const wishes = [{ keyId: first.keyId, nodes: nodeNames }];
      const redealing = alice.redealKeys({ wishes, reason: "test", signal: ending.signal });
      await untilBobSays("redeal-known");
      ending.abort();
      await failure(redealing, "ERR_ABORTED");

      await bob.close();
      expect(await refresh(second)).to.include({ epoch: 1 });
    } finally {
      await Promise.all([alice.close(), bob.close()]);
    }
  });

  it("generates only one key for concurrent and repeated calls with the same operation id", async () => {
    const call = () => generate("ed25519", { operationId: Buffer.alloc(16, 7) });
    const keys = [...(await Promise.all([call(), call()])), await call()];
    expect(new Set(keys.map(({ keyId }) => keyId)).size).to.equal(1);
  });

  it("never falls back to a dealer if the caller or the key forbids a dealer", async () => {
    const rsa = await generate("rsa", { isDealerless: true }).catch((error: unknown) => error);
    expect(rsa).to.include({ code: "ERR_REFUSED_BY_POLICY" });
    const moved = await redeal(await generate("p256"), nodeNames, { usesDealer: true }).catch(
      String,
    );
    expect(moved).to.contain("never release its shares");
  });

  describe("the certificate that a key was generated without a dealer", () => {
    let key: KeyInfo;
    let certificate: KeyCertificate;
    before(async () => {
      key = await generate("ed25519", { label: "zone \u0085\u202e\n" });
      certificate = await certificateOf(key);
    });
    const verifying = (messages: CarriedMessage[]) => () =>
      verifyCertificate(cluster.cluster, { version: 1, type: certificate.type, messages });

    it("fails verification if any of its messages is changed, repeated, left out or taken from another generation", async () => {
      const { messages } = certificate;
      const other = await certificateOf(await generate("ed25519"));
      expect(messages).to.have.length(24);
      expect(verifying(messages)().keyId).to.equal(key.keyId);
      for (const [i, message] of messages.entries()) {
        const changed = { ...message, payload: message.payload.replace('"time":"2', '"time":"3') };
        for (const instead of [[changed], [message, message], other.messages.slice(i, i + 1)]) {
          expect(verifying(messages.toSpliced(i, 1, ...instead)), `${i}`).to.throw(/^message \d+/);
        }
        const without = verifying(messages.toSpliced(i, 1));
        if (message.payload.includes("joint-confirmed"))
          expect(without().dealing.confirmed.size).to.equal(4);
        else expect(without).to.throw(/^message \d+/);
      }
    });

    it("fails for another public key, even if all members sign it", async () => {
      const { proposal } = verifyCertificate(
        cluster.cluster,
        await certificateOf(await generate("ed25519")),
      );
      let dealing = "";
      const forged = certificate.messages.map((message) => {
        const body = JSON.parse(message.payload) as Record<string, string>;
        if (dealing === "" && body["type"] !== "joint-recorded") return message;
        const changes = dealing === "" ? { public: proposal.public } : { proposal: dealing };
        const signer = cluster.key(body["node"] ?? "eve");
        const signed = signMessage(signer, "THSM_KEY", message.subject, { ...body, ...changes });
        dealing ||= signed.hash;
        return carry(signed);
      });
      expect(verifying(forged)).to.throw("do not match the dealers' commitments");
    });

    it("stays valid after two of the nodes that signed it are retired, but not after three", async () => {
      expect(verifyCertificate(await retire(cluster, "n1", "n2"), certificate).keyId).to.equal(
        key.keyId,
      );
      const later = await retire(cluster, "n1", "n2", "n3");
      expect(() => verifyCertificate(later, certificate)).to.throw("not retired, but 2 are");
    });

    it("is the same after a refresh, and does not exist for a dealt key", async () => {
      await client.refreshKeys({ keyIds: [key.keyId] });
      expect(await certificateOf(key)).to.deep.equal(certificate);
      expect(await certificateOf(await generate("rsa")).catch(String)).to.contain(
        "has no certificate",
      );
    });

    it("agrees with the audit report, which names the machine that held a dealt key", async () => {
      const dealt = await generate("rsa");
      const [auditor, out] = [await cluster.clientConfig("aud"), join(cluster.dir, "report.html")];
      const { code, text } = await thsm("audit", "report", "--as", auditor, "--html", out);
      expect(code, text).to.equal(0);
      const rows = (await readFile(out, "utf8")).split("<tr");
      const rowsOf = ({ keyId }: KeyInfo) =>
        rows.filter((row) => row.includes(keyId.slice(0, 12))).join();
      expect(rowsOf(key)).to.contain("none recorded").and.not.contain("dealt by");
      expect(rowsOf(dealt)).to.contain("dealt by eve, which held the whole key");
    });

    it("can be exported, and compared with a DNSKEY, on the command line", async () => {
      const path = (name: string) => join(cluster.dir, name);
      const exported = await thsm("--config", path("eve.toml"), "key", "certificate", key.keyId);
      // As PowerShell saves a redirection.
      await writeFile(
        path("certificate"),
        `\ufeff${exported.stdout.toString().replaceAll("\n", "\r\n")}`,
        "utf16le",
      );
      const audit = (dnskey: string) =>
        thsm(
          "audit",
          "key",
          path("certificate"),
          "--cluster",
          path("cluster.toml"),
          "--dnskey",
          dnskey,
        );
      const own = `257 3 15 ${Buffer.from(dnskeyOf(publicKeyObject(key), []).key).toString("base64")}`;
      const other = `257 3 15 ${Buffer.alloc(32, 1).toString("base64")}`;
      await writeFile(path("dnskey"), `; KSK\nexample. 3600 IN DNSKEY ${own}\n`);
      const { code, text } = await audit(path("dnskey"));
      expect(text).to.match(/^CERTIFIED[^]*n1, n2, n3, n4, n5[^]*by all these nodes/);
      expect(code).to.equal(0);
      expect((await audit(own)).code).to.equal(0);
      expect((await audit(other)).code).to.equal(3);
      const ofRrset = await audit(`${other}\n${own}`);
      expect(ofRrset.text)
        .to.include(text.trim())
        .and.match(/not covered DNSKEY \d+\n$/);
      expect(ofRrset.code).to.equal(0);
    });

    it("of a P-384 key matches its DNSKEY of algorithm 14", async () => {
      const large = await generate("p384");
      const [file, members] = [join(cluster.dir, "p384.json"), join(cluster.dir, "cluster.toml")];
      await writeFile(file, JSON.stringify(await certificateOf(large)));
      const dnskey = dnskeyOf(publicKeyObject(large), []);
      expect(dnskey.algorithm).to.equal(14);
      const record = `257 3 14 ${Buffer.from(dnskey.key).toString("base64")}`;
      const { text } = await thsm("audit", "key", file, "--cluster", members, "--dnskey", record);
      expect(text).to.match(/^CERTIFIED/);
    });
  });

  describe("the backup of keys by the nodes", () => {
    const replace = replacements();
    afterEach(() => {
      proxy.lie = undefined;
    });

    const backup = () => ({
      custodians: custodians.map(({ name, key }) => ({ name, key })),
      directory,
    });
    const generateSaved = (algorithm: KeyInfo["algorithm"]) =>
      generate(algorithm, { backup: backup() });
    const pathOf = ({ keyId, epoch }: Pick<KeyInfo, "keyId" | "epoch">) =>
      join(directory, `${keyId}-${epoch}.backup`);
    const read = async (path: string) => readBackupFile(await readFile(path)) as JointBackup;

    /** Every new dealing has made a test signature under the key's public key. */
    function succeeded<T extends { readonly failure?: string }>(result: T | undefined): T {
      expect(result?.failure).to.equal(undefined);
      return result ?? expect.fail("no result");
    }
    const refresh = async ({ keyId }: { keyId: string }) =>
      succeeded((await client.refreshKeys({ keyIds: [keyId] }))[0]);

    async function restore(
      path: string,
      more: Partial<RestoreOptions> = {},
      who = custodians.slice(1),
    ) {
      const exchange = await mkdtemp(join(directory, "exchange-"));
      const answers: Promise<void>[] = [];
      const answer = async (one: CustodianKey, content: Uint8Array) =>
        writeFile(
          join(exchange, `${one.name}.answer`),
          await answerText(one, readRequest(content), Date.now()),
        );
      const [result] = await client.restoreKeys({
        backups: [path],
        exchange,
        reason: "test",
        named: [path],
        findUse: () => Promise.resolve(undefined),
        onRequest: ({ content }) => answers.push(...who.map((one) => answer(one, content))),
        ...more,
      });
      await Promise.all(answers);
      return result;
    }

    async function restoreAsNew(key: KeyInfo, path: string): Promise<KeyInfo> {
      await client.destroyKey(key.keyId);
      const { keyId } = succeeded(await restore(path, { revived: [path] }));
      const made =
        (await client.keys("other")).find((one) => one.keyId === keyId) ?? expect.fail("no key");
      expect(publicKeyObject(made).equals(publicKeyObject(key))).to.equal(true);
      // A backup records at most 64 inputs per request.
      expect(made).to.deep.include({ label: key.label, policy: { ...key.policy, maxInputs: 64 } });
      return made;
    }

    async function withProcesses<T>(expected: number, work: () => Promise<T>): Promise<T> {
      let started = 0;
      const count = () => void started++;
      subscribe("child_process", count);
      const result = await work().finally(() => unsubscribe("child_process", count));
      expect(started, "dealer processes").to.equal(expected);
      return result;
    }

    for (const algorithm of ["ed25519", "p256", "p384"] as const) {
      // The gate's test of resharing, below, restores an Ed25519 key.
      needs(algorithm !== "p256" && slow).it(
        `restores a generated ${algorithm} key after a refresh and a resharing, and as a new key`,
        async () => {
          const key = await withProcesses(0, () => generateSaved(algorithm));
          expect((await read(pathOf(key))).envelopes).to.have.length(5);
          await refresh(key);
          succeeded(await redeal(key, ["n5", "n3", "n4"]));
          expect(succeeded(await withProcesses(1, () => restore(pathOf(key)))).epoch).to.equal(3);
          await refresh(key);
          const made = await restoreAsNew(key, pathOf(key));
          await refresh(made);
          const next = succeeded(await redeal(made, nodeNames, { backup: backup() }));
          expect((await read(pathOf(next))).requires).to.deep.equal(["dealerless", "resharing"]);
        },
      );
    }

    for (const algorithm of ["ed25519", "p256", "rsa"] as const) {
      needs(algorithm !== "rsa" && slow).it(
        `backs an existing ${algorithm} key up by resharing it`,
        async () => {
          const key = await generate(algorithm);
          const path = pathOf(
            succeeded(await withProcesses(0, () => redeal(key, nodeNames, { backup: backup() }))),
          );
          expect((await read(path)).version).to.equal(2);
          await refresh(key);
          succeeded(await redeal(key, nodeNames));
          succeeded(await restore(path));
          await refresh(key);
          await refresh(await restoreAsNew(key, path));
        },
      );
    }

    it("still lists 'resharing' as required in a jointly refreshed key's backup file if a dealer writes that file, also after a restore", async () => {
      // [keys] does not list these names, so a dealer generates the key.
      const renamed = custodians.map(({ name, key }) => ({ name: `${name}2`, key }));
      const key = await generate("ed25519", { backup: { directory, custodians: renamed } });
      await refresh(key);
      const more = { backup: backup(), usesDealer: true };
      const path = pathOf(succeeded(await redeal(key, nodeNames, more)));
      const expected = { version: 1, requires: ["resharing"] };
      expect(await read(path)).to.deep.include(expected);
      const made = await restoreAsNew(key, path);
      expect(await read(pathOf(succeeded(await redeal(made, nodeNames, more))))).to.deep.include(
        expected,
      );
    });

    const verifyBackup = (path: string) =>
      thsm("--config", join(cluster.dir, "eve.toml"), "backup", "verify", path);
    const check = (path: string) =>
      thsm(
        "custodian",
        "check",
        "--key",
        join(directory, "anna.custodian.key"),
        "--passphrase-source",
        join(directory, "anna.code"),
        path,
      );
    const partiesIn = async (key: KeyInfo) =>
      (await read(pathOf(key))).envelopes.map(({ party }) => party);

    function onEnvelope(node: string, change: (packet: Packet) => Packet[]): void {
      proxy.lie = (packet) =>
        packet.subject === `thsm.v1.beat.${node}` && packet.payload.includes('"envelope"')
          ? change(packet)
          : [packet];
    }

    function altered(packet: Packet): Packet[] {
      const { node, joint, envelope: text } = JSON.parse(packet.payload.toString()) as SentEnvelope;
      const envelope = JSON.stringify({ ...JSON.parse(text), ciphertext: "AAAA" });
      const { payload, signature } = envelopeMessage(cluster.key(node), { node, joint, envelope });
      const headers = packet.headers.replace(/ed25519 \S+ \S+/, signature);
      return [{ ...packet, headers, payload: Buffer.from(payload) }];
    }

    /** The client records a file in which the first envelope does not open, and the next ones hold no share. */
    async function generateForged(count: number): Promise<KeyInfo> {
      const honest = Reflect.get(EnvelopeCollector.prototype, "file");
      replace.value(
        EnvelopeCollector.prototype,
        "file",
        async function (this: EnvelopeCollector, ...values) {
          const { record, envelopes, ...head } = readBackupFile(
            await honest.apply(this, values),
          ) as JointBackup;
          const forged = envelopes
            .slice(0, count)
            .map(({ party }) =>
              encryptEnvelope(
                party === 1 ? { ...head, label: "another" } : head,
                party,
                Buffer.alloc(32, 1),
              ),
            );
          return jointBackupBytes(head, record, [
            ...(await Promise.all(forged)),
            ...envelopes.slice(count),
          ]);
        },
      );
      return await generateSaved("ed25519");
    }

    describe("with faults", () => {
      it("resends a lost envelope, and ignores an envelope with a wrong signature", async () => {
        let sent = 0;
        onEnvelope("n2", (packet) =>
          sent++ > 0
            ? [packet]
            : altered(packet).map((one) => Object.assign(one, { headers: packet.headers })),
        );
        const key = await generateSaved("ed25519");
        expect(sent).to.be.above(1);
        expect(await partiesIn(key)).to.deep.equal([1, 2, 3, 4, 5]);
        expect((await verifyBackup(pathOf(key))).text).to.match(/^good/m);
      });

      for (const [what, change] of [
        ["missing", () => []],
        ["wrong", altered],
      ] as const) {
        needs(what === "missing" && slow).it(
          `generates the key without a node whose envelope is ${what}`,
          async () => {
            onEnvelope("n2", change);
            const key = await generateSaved("ed25519");
            expect(await partiesIn(key)).to.deep.equal([1, 3, 4, 5]);
            succeeded(await restore(pathOf(key), { isRehearsal: true }));
          },
        );
      }

      it("warns of a backup with too few spare envelopes when it is made and verified", async () => {
        const command = (...words: string[]) =>
          thsm("--config", join(cluster.dir, "eve.toml"), "key", ...words);
        const files = custodians.map(({ name }) => join(directory, `${name}.custodian.toml`));
        const flags = ["--token", "other", "--backup", directory, "--custodians", ...files];
        onEnvelope("n2", altered);
        const made = await command(
          "generate",
          "--label",
          "thin",
          "--algorithm",
          "ed25519",
          ...flags,
        );
        const warning =
          'warning: key "thin" tolerates 2 compromised nodes, but its backup tolerates';
        expect(made.text).to.contain(`${warning} 1`);
        const key =
          (await client.keys("other")).find(({ label }) => label === "thin") ?? expect.fail();
        expect((await verifyBackup(pathOf(key))).text)
          .to.contain(`${warning} 1`)
          .and.match(/^good .*tolerated: 1 of 4$/m);
        proxy.lie = undefined;
        const { keyId } = await generate("ed25519");
        await Promise.all([
          command(
            "redeal",
            keyId,
            "--nodes",
            "n1,n3,n4",
            "--threshold",
            "3",
            "--reason",
            "fewer",
            ...flags,
          ).then(({ text }) => expect(text, text).to.contain("but its backup tolerates 0")),
          ...nodeNames.map((node) => sayAt(join(cluster.dir, `${node}.toml`), "fewer")),
        ]);
      });

      it("reports which custodians got envelopes in a resharing that failed after the nodes had dealt", async () => {
        const key = await generate("ed25519", { label: "exposed" });
        onEnvelope("n2", altered);
        const result = await redeal(key, nodeNames, { backup: { ...backup(), opening: 3 } });
        expect(result?.failure).to.contain("n2 did not send a valid backup envelope");
        const { backups } = await clusterStatus(join(cluster.dir, "eve.toml"));
        expect(backups.find(({ opening }) => opening === 3)?.keys).to.deep.equal([key.label]);
      });

      it("restores a key despite the maximum tolerated number of faulty envelopes, and reports those envelopes", async () => {
        const path = pathOf(await generateForged(2));
        expect((await verifyBackup(path)).text).to.match(/^FORGED .*parties 1, 2 are/m);
        expect((await check(path)).text).to.match(/^right .*invalid envelopes of n1$/m);
        succeeded(await restore(path));
      });

      it("refuses a backup file with too few of the nodes' envelopes, even if the audit log records the file", async () => {
        await failure(restore(pathOf(await generateForged(3))), "ERR_CONFLICT");
      });

      it("restores a destroyed key even if another key's joint dealing has recorded the same backup file", async () => {
        const [key, other] = [await generateSaved("ed25519"), await generateSaved("ed25519")];
        const { hash } = key.backup!;
        const honest = Reflect.get(KeyRecords.prototype, "record");
        const find = Reflect.get(PublicKeys.prototype, "find");
        let otherRecord: KeyRecord | undefined;
        replace.value(KeyRecords.prototype, "record", function (this: KeyRecords, keyId) {
          otherRecord = honest.call(this, other.keyId);
          return honest.call(this, keyId);
        });
        replace.value(PublicKeys.prototype, "find", function (this: PublicKeys, publicKey) {
          const found = find.call(this, publicKey);
          const record = otherRecord ?? expect.fail();
          const backups = record.backups.map((one) => Object.assign({}, one, { hash }));
          // An active key with this public key would end the restore for another reason.
          return [
            ...found,
            {
              ...record,
              backups,
              proposal: Object.assign({}, record.proposal, { algorithm: "p256" }),
            },
          ];
        });
        await restoreAsNew(key, pathOf(key));
      });

      it("refuses a backup file that was edited", async () => {
        const path = pathOf(await generateSaved("ed25519"));
        await writeFile(
          path,
          JSON.stringify(Object.assign(await read(path), { requires: undefined })),
        );
        expect((await check(path)).text).to.match(/^WRONG .*0 of the backup's 5 envelopes/m);
        expect((await verifyBackup(path)).text).to.match(/^UNKNOWN/m);
        await failure(restore(path), "ERR_CONFLICT");
      });

      it("waits, in a restore, for a further custodian if two custodians' answers have too few envelopes in common", async () => {
        const path = pathOf(await generateSaved("ed25519"));
        const { envelopes } = await read(path);
        const omitted = [envelopes.slice(0, 2), envelopes.slice(3), []];
        let ask: () => void;
        const isAsked = new Promise<void>((resolve) => {
          ask = resolve;
        });
        const who = custodians.map((one, i): CustodianKey =>
          Object.assign({}, one, {
            decrypt: async (...[sealed, info]: Parameters<CustodianKey["decrypt"]>) => {
              if (i === 2) await isAsked;
              const omits = omitted[i]?.some(({ parts }) => parts[i]?.enc === sealed.enc) === true;
              return await one.decrypt(sealed, omits ? new Uint8Array() : info);
            },
          }),
        );
        const remarks: string[] = [];
        const onRemark = (text: string) => {
          remarks.push(text);
          if (text.includes("also ask carla")) ask();
        };
        succeeded(await restore(path, { isRehearsal: true, onRemark }, who));
        expect(remarks[0]).to.contain("a rehearsal reveals it");
      });
    });

    it("passes thsm audit key --backup with its own key's certificate, whereas another key's backup gives exit code 3", async () => {
      const [key, other] = [await generateSaved("ed25519"), await generateSaved("ed25519")];
      const out = join(directory, "certificate");
      await thsm(
        "--config",
        join(cluster.dir, "eve.toml"),
        "key",
        "certificate",
        key.keyId,
        "--out",
        out,
      );
      const dnskey = `257 3 15 ${Buffer.from(key.point ?? []).toString("base64")}`;
      const audit = [
        "audit",
        "key",
        out,
        "--cluster",
        join(cluster.dir, "cluster.toml"),
        "--dnskey",
        dnskey,
      ];
      expect((await thsm(...audit, "--backup", pathOf(key))).text).to.match(
        /^CERTIFIED[^]*any 2 of anna/,
      );
      expect((await thsm(...audit, "--backup", pathOf(other))).code).to.equal(3);
    });
  });
});
