/** @module Keys without a dealer on real nodes: generation, refresh, resharing and the certificate. */
import { createHash, verify } from "node:crypto";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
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
} from "../../../src/client/index.js";
import { carry, type CarriedMessage } from "../../../src/streams/wire/carried.js";
import { signMessage } from "../../../src/streams/wire/envelope.js";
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

describe("joint dealing on real nodes", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let nodes: NodeProcess[] = [];
  let client: HsmClient;

  before(async () => {
    cluster = await startCluster({ isManaged: true, keys: [] });
    nodes = await Promise.all(
      nodeNames.map(async (name) => startServing(await cluster.configure(name))),
    );
    client = await connect({ configFile: await cluster.clientConfig("eve") });
  });
  after(async () => {
    await client.close();
    await cluster.settled();
    const audit = await thsm("audit", "verify", "--as", await cluster.clientConfig("aud"));
    for (const node of nodes) await node.kill();
    await cluster.stop();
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

  async function redeal({ keyId }: KeyInfo, to: readonly string[], more = {}) {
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
    // joint-backup.test.ts also refreshes and reshares a P-384 key.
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
});
