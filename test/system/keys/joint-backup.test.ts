/** @module Backups that real nodes make without a dealer, and restores from them. */
import { randomBytes } from "node:crypto";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import {
  connect,
  publicKeyObject,
  type HsmClient,
  type KeyInfo,
  type RestoreOptions,
} from "../../../src/client/index.js";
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
import { failure } from "../../support/errors.js";
import { NatsProxy, type Packet } from "../../support/proxy.js";
import { replacements } from "../../support/replace.js";
import { nodeNames, startCluster, type TestCluster } from "../../support/cluster.js";
import { startServing, type NodeProcess } from "../../node/harness.js";
import { sayAt } from "../../support/new-nodes.js";
import { needs, slow } from "../../support/needs.js";
import { clusterStatus } from "../../../src/health/index.js";
import { AdminConsole } from "../../support/console.js";
import { runThsm } from "../../support/commands.js";

describe("the backup of keys by the nodes, without a dealer,", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let nodes: NodeProcess[] = [];
  let client: HsmClient;
  /** Between the client and NATS. */
  let proxy: NatsProxy;
  let directory: string;
  let custodians: CustodianKey[];
  const replace = replacements();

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
  afterEach(() => {
    proxy.lie = undefined;
  });
  after(async () => {
    await client.close();
    proxy.close();
    for (const node of nodes) await node.kill();
    await cluster.stop();
    await rm(directory, { recursive: true });
  });

  const backup = () => ({
    custodians: custodians.map(({ name, key }) => ({ name, key })),
    directory,
  });
  const generate = (algorithm: KeyInfo["algorithm"], more: object = { backup: backup() }) =>
    client.generateKey({
      token: "other",
      label: randomBytes(4).toString("hex"),
      algorithm,
      ...(algorithm === "rsa" ? { modulusBits: 1024 } : {}),
      ...more,
    });
  const pathOf = ({ keyId, epoch }: Pick<KeyInfo, "keyId" | "epoch">) =>
    join(directory, `${keyId}-${epoch}.backup`);
  const read = async (path: string) => readBackupFile(await readFile(path)) as JointBackup;

  /** Every new dealing has made a test signature under the key's public key. */
  function succeeded<T extends { readonly failure?: string }>([result]: readonly T[]): T {
    expect(result?.failure).to.equal(undefined);
    return result ?? expect.fail("no result");
  }
  const refresh = async ({ keyId }: { keyId: string }) =>
    succeeded(await client.refreshKeys({ keyIds: [keyId] }));

  async function redeal({ keyId }: { keyId: string }, more: object = {}, to = nodeNames) {
    const approvals: Promise<void>[] = [];
    let hash = "";
    const approve = async (node: string) =>
      (await AdminConsole.open(join(cluster.dir, `${node}.toml`))).submit(hash, "approve");
    const results = await client.redealKeys({
      wishes: [{ keyId, nodes: to, threshold: 3 }],
      reason: "test",
      onProgress: (progress) => ({ hash } = progress),
      onFingerprint: (asked) => approvals.push(...asked.nodes.map(approve)),
      ...more,
    });
    await Promise.all(approvals);
    return results;
  }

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
    const results = await client.restoreKeys({
      backups: [path],
      exchange,
      reason: "test",
      onRequest: ({ content }) => answers.push(...who.map((one) => answer(one, content))),
      ...more,
    });
    await Promise.all(answers);
    return results;
  }

  async function restoreAsNew(key: KeyInfo, path: string): Promise<KeyInfo> {
    await client.destroyKey(key.keyId);
    const { keyId } = succeeded(await restore(path, { revived: [path] }));
    const made =
      (await client.keys("other")).find((one) => one.keyId === keyId) ?? expect.fail("no key");
    expect(publicKeyObject(made).equals(publicKeyObject(key))).to.equal(true);
    expect(made).to.deep.include({ label: key.label, policy: key.policy });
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
        const key = await withProcesses(0, () => generate(algorithm));
        expect((await read(pathOf(key))).envelopes).to.have.length(5);
        await refresh(key);
        succeeded(await redeal(key, {}, ["n5", "n3", "n4"]));
        expect(succeeded(await withProcesses(1, () => restore(pathOf(key)))).epoch).to.equal(3);
        await refresh(key);
        const made = await restoreAsNew(key, pathOf(key));
        await refresh(made);
        const next = succeeded(await redeal(made, { backup: backup() }));
        expect((await read(pathOf(next))).requires).to.deep.equal(["dealerless", "resharing"]);
      },
    );
  }

  for (const algorithm of ["ed25519", "p256", "rsa"] as const) {
    needs(algorithm !== "rsa" && slow).it(
      `backs an existing ${algorithm} key up by resharing it`,
      async () => {
        const key = await generate(algorithm, {});
        const path = pathOf(
          succeeded(await withProcesses(0, () => redeal(key, { backup: backup() }))),
        );
        expect((await read(path)).version).to.equal(2);
        await refresh(key);
        succeeded(await redeal(key));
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
    const path = pathOf(succeeded(await redeal(key, more)));
    const expected = { version: 1, requires: ["resharing"] };
    expect(await read(path)).to.deep.include(expected);
    const made = await restoreAsNew(key, path);
    expect(await read(pathOf(succeeded(await redeal(made, more))))).to.deep.include(expected);
  });

  const thsm = (...words: string[]) => runThsm(words);
  const verify = (path: string) =>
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
    return await generate("ed25519");
  }

  describe("with faults", () => {
    it("resends a lost envelope, and ignores an envelope with a wrong signature", async () => {
      let sent = 0;
      onEnvelope("n2", (packet) =>
        sent++ > 0
          ? [packet]
          : altered(packet).map((one) => Object.assign(one, { headers: packet.headers })),
      );
      const key = await generate("ed25519");
      expect(sent).to.be.above(1);
      expect(await partiesIn(key)).to.deep.equal([1, 2, 3, 4, 5]);
      expect((await verify(pathOf(key))).text).to.match(/^good/m);
    });

    for (const [what, change] of [
      ["missing", () => []],
      ["wrong", altered],
    ] as const) {
      needs(what === "missing" && slow).it(
        `generates the key without a node whose envelope is ${what}`,
        async () => {
          onEnvelope("n2", change);
          const key = await generate("ed25519");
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
      const made = await command("generate", "--label", "thin", "--algorithm", "ed25519", ...flags);
      const warning = 'warning: key "thin" tolerates 2 compromised nodes, but its backup tolerates';
      expect(made.text).to.contain(`${warning} 1`);
      const key =
        (await client.keys("other")).find(({ label }) => label === "thin") ?? expect.fail();
      expect((await verify(pathOf(key))).text)
        .to.contain(`${warning} 1`)
        .and.match(/^good .*tolerated: 1 of 4$/m);
      proxy.lie = undefined;
      const { keyId } = await generate("ed25519", {});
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
      const key = await generate("ed25519", {});
      onEnvelope("n2", altered);
      const [result] = await redeal(key, { backup: { ...backup(), opening: 3 } });
      expect(result?.failure).to.contain("n2 did not send a valid backup envelope");
      const { backups } = await clusterStatus(join(cluster.dir, "eve.toml"));
      expect(backups.find(({ opening }) => opening === 3)?.keys).to.deep.equal([key.label]);
    });

    it("restores a key despite the maximum tolerated number of faulty envelopes, and reports those envelopes", async () => {
      const path = pathOf(await generateForged(2));
      expect((await verify(path)).text).to.match(/^FORGED .*parties 1, 2 are/m);
      expect((await check(path)).text).to.match(/^right .*invalid envelopes of n1$/m);
      succeeded(await restore(path));
    });

    it("refuses a backup file with too few of the nodes' envelopes, even if the audit log records the file", async () => {
      await failure(restore(pathOf(await generateForged(3))), "ERR_CONFLICT");
    });

    it("restores a destroyed key even if another key's joint dealing has recorded the same backup file", async () => {
      const [key, other] = [await generate("ed25519"), await generate("ed25519")];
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
      const path = pathOf(await generate("ed25519"));
      await writeFile(
        path,
        JSON.stringify(Object.assign(await read(path), { requires: undefined })),
      );
      expect((await check(path)).text).to.match(/^WRONG .*0 of the backup's 5 envelopes/m);
      expect((await verify(path)).text).to.match(/^UNKNOWN/m);
      await failure(restore(path), "ERR_CONFLICT");
    });

    it("waits, in a restore, for a further custodian if two custodians' answers have too few envelopes in common", async () => {
      const path = pathOf(await generate("ed25519"));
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
    const [key, other] = [await generate("ed25519"), await generate("ed25519")];
    const command = (...words: string[]) => runThsm(words);
    const out = join(directory, "certificate");
    await command(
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
    expect((await command(...audit, "--backup", pathOf(key))).text).to.match(
      /^CERTIFIED[^]*any 2 of anna/,
    );
    expect((await command(...audit, "--backup", pathOf(other))).code).to.equal(3);
  });
});
