/** @module The audit of a real cluster's history, as it is, with one byte changed, and away from it. */
import { expect } from "chai";
import { createHash } from "node:crypto";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import type { StoredMessage } from "../../../src/streams/wire/envelope.js";
import { TestCluster } from "../../support/dev-cluster.js";
import type { AuditReport } from "../../../src/audit.js";
import type { Audited } from "../../audit/audited.js";
import { auditOf, bodyOf, readHistory, republish, withoutReceipts } from "../../support/history.js";
import { runsAll } from "../../support/slow.js";
import { fixture } from "../../support/steps.js";
import { startNats } from "../../../src/admin/dev/cluster.js";
import { readCluster } from "../../../src/identity/cluster.js";

describe("thsm audit", function () {
  this.timeout(180_000);
  let cluster: TestCluster;
  let history: StoredMessage[];
  const warnings: string[] = [];
  const warn = ({ message }: Error): void => void warnings.push(message);
  const withoutTime = ({ summary }: Pick<Audited, "summary">): object => ({
    ...summary,
    durationMs: 0,
  });

  before(async () => {
    process.on("warning", warn);
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    const client = await cluster.client();
    try {
      const key = await client.generateKey({ token: "dns", label: "one", modulusBits: 1024 });
      const other = await client.generateKey({ token: "dns", label: "two", modulusBits: 1024 });
      const session = await client.openSession("dns", "audited program");
      await Promise.all(
        Array.from({ length: 12 }, (_, i) =>
          session.sign({
            keyId: i % 2 === 0 ? key.keyId : other.keyId,
            encoding: i % 3 === 0 ? "pss" : "pkcs1v15",
            hash: "sha256",
            data: createHash("sha256").update(String(i)).digest(),
          }),
        ),
      );
      await session.close();
      await client.destroyKey(other.keyId);
    } finally {
      await client.close();
    }
    await cluster.settled();
    // What nodes say by themselves, once a minute, would come between two readings that are compared.
    await Promise.all(["n1", "n2", "n3"].map((node) => cluster.processes.stop(node)));
    history = await readHistory(cluster);
  });
  after(async () => {
    process.off("warning", warn);
    await cluster.close();
  });

  const report = fixture(() => cluster.thsmJson<AuditReport>("audit", "verify"));
  const exported = fixture(async () => {
    const { code, text } = await cluster.thsm("audit", "export", cluster.path("export"));
    expect(code, text).to.equal(0);
    return cluster.path("export");
  });

  it("test setup: signing fills the audit log with over 50 entries, and causes no Node.js warning", () => {
    expect(warnings).to.deep.equal([]);
    expect(history.length).to.be.greaterThan(50);
  });

  it("reports no finding for an untampered audit log, and exits with 0", async () => {
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
    // Twelve wishes and two keys' tests.
    expect(text).to.contain("14 signatures are valid, 14 were recombined from their shares");
    expect(text).to.match(/\b0 findings/);
    const { clean, findings } = await report();
    expect([clean, findings.map((one) => one.code)]).to.deep.equal([true, ["AUDIT_ARCHIVED"]]);
  });

  it("gives the same result for an export as for the live streams", async () => {
    const offline = await auditOf(cluster, {}, { exportDir: await exported() });
    expect(withoutTime(offline)).to.deep.equal(withoutTime(await report()));
  });

  it("finds one byte that was changed in an export: exit code 3", async () => {
    cpSync(await exported(), cluster.path("changed"), { recursive: true });
    const file = cluster.path("changed", "THSM_SHARE.ndjson");
    const text = readFileSync(file, "utf8");
    const at = text.indexOf("shares") + 20;
    writeFileSync(file, `${text.slice(0, at)}${text[at] === "A" ? "B" : "A"}${text.slice(at + 1)}`);
    const outcome = await cluster.thsm("audit", "verify", "--offline", cluster.path("changed"));
    expect(outcome.code, outcome.text).to.equal(3);
    expect(outcome.text).to.match(/^FINDING AUDIT_BAD_SIGNATURE THSM_SHARE 1: /m);
  });

  describe("of an audit log that was copied message by message", () => {
    it("has no findings if the copy is unchanged", async () => {
      const dir = await republish(cluster, "same", history);
      const { findings, summary } = await auditOf({ dir });
      expect(withoutReceipts(findings)).to.deep.equal([]);
      expect(summary).to.include({ signaturesRecombined: 14 });
    });

    const kinds: [what: string, stream: string, is: (body: Record<string, unknown>) => boolean][] =
      [
        ["request", "THSM_REQ", ({ kind }) => kind === "sign"],
        ["share", "THSM_SHARE", ({ kind }) => kind === "shares"],
        ["result", "THSM_AUDIT", ({ type }) => type === "result"],
        ["session's end", "THSM_AUDIT", ({ type }) => type === "session-closed"],
        ["key's proposal", "THSM_KEY", ({ type }) => type === "proposed"],
        ["key's erasure", "THSM_KEY", ({ type }) => type === "erased"],
      ];
    const spoiltOf = (of: typeof kinds): StoredMessage[] =>
      of.map(([what, stream, is]) => {
        const one = history.filter((each) => each.stream === stream && is(bodyOf(each))).at(-1);
        return one ?? expect.fail(`no ${what}`);
      });
    const alone = runsAll ? kinds.map((kind) => [kind]) : [];
    for (const [index, some] of [kinds, ...alone].entries()) {
      it(`locates one changed byte in a ${some.map(([what]) => what).join(", a ")}`, async () => {
        const spoilt = spoiltOf(some);
        const messages = history.map((one) => (spoilt.includes(one) ? withOtherByte(one) : one));
        const dir = await republish(cluster, `spoilt${index}`, messages);
        const { code, text } = await cluster.thsm("audit", "verify", "--dir", dir);
        expect(code, text).to.equal(3);
        for (const { stream, seq } of spoilt) {
          expect(text).to.match(new RegExp(`^FINDING \\w+ ${stream} ${seq}[:,]`, "m"));
        }
        expect(text).to.not.match(/\b0 findings/);
      });
    }
  });

  it("reads the audit log of a stopped cluster, and leaves the cluster stopped", async () => {
    await cluster.down();
    try {
      const { code, text } = await cluster.thsm("audit", "verify", "--dir", cluster.dir);
      expect(code, text).to.equal(0);
      expect(text).to.contain("the cluster is down").and.to.contain("14 were recombined");
      expect(await cluster.processes.find("nats")).to.equal(undefined);
    } finally {
      const members = await readCluster(`${cluster.dir}/provisioner/cluster.toml`);
      await startNats(cluster.dir, members, cluster.processes);
    }
  });

  it("reports an error when there is nothing to read: exit code 2", async () => {
    const outcome = await cluster.thsm("audit", "verify", "--offline", cluster.path("absent"));
    expect(outcome.code).to.equal(2);
    expect(outcome.text).to.match(/^thsm: cannot read .*absent/m);
  });
});

/** A digit or letter becomes another: still JSON, so that nothing but the signature tells. */
function withOtherByte(message: StoredMessage): StoredMessage {
  const payload = Buffer.from(message.payload);
  const at = payload.length - 4;
  payload[at] = payload[at] === 0x30 ? 0x31 : 0x30;
  return { ...message, payload };
}
