/** @module A zone signed by Knot through a killed node, a lying node and a daemon that died: every RRSIG has its story. */
import { expect } from "chai";
import { createReadStream } from "node:fs";
import { createInterface } from "node:readline";
import { auditorConfigOf } from "../../../src/procedures/dev/cluster.js";
import {
  explainSignings,
  openHistory,
  type Finding,
  type Question,
  type SigningStory,
  type ZoneReport,
} from "../../../src/api/audit.js";
import { rrsigOf, zoneRecords } from "../../../src/dns/master-file.js";
import { toBase64url } from "../../../src/util/encoding.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { Knot, zone } from "../../support/knot.js";
import { Liar } from "../../support/liar.js";
import { until } from "../../support/until.js";
import { smallZone } from "../../support/small-zone.js";
import { storedBodies } from "../../support/stored-bodies.js";
import { withoutReceipts } from "../../support/history.js";

const wrong = toBase64url(Buffer.alloc(128, 5));

describe("the audit of a zone that Knot signed", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let knot: Knot;
  let file: string;
  /** Requests for signatures that the liar answered. */
  const spoilt: string[] = [];

  before(async () => {
    cluster = await TestCluster.start();
    // Longer than a busy machine takes to start a daemon.
    cluster.env["THSM_PKCS11_TIMEOUT"] = "120";
    knot = await Knot.create(cluster, smallZone(20));
    knot.start();
    await knot.finishSigning();
    await knot.beginSigning();
    await cluster.kill("pkcs11d");
    await cluster.startDaemon();
    await knot.finishSigning();
    await cluster.kill("n4");
    await cluster.kill("n2");
    const [key] = await keysOf(cluster);
    if (key === undefined) throw new Error("no key");
    const liar = await Liar.start(cluster, key);
    try {
      let isExplained = false;
      liar.lie = (self, { kind, rid }, honest) => {
        self.say({ ...honest, shares: (honest.shares ?? []).map(() => wrong) });
        if (kind === "explain") isExplained = true;
        else spoilt.push(rid);
      };
      // The daemon asks it again once it has heard it, and then for a proof.
      await until("the liar was asked to explain itself", async () => {
        await knot.beginSigning();
        await knot.finishSigning();
        return isExplained;
      });
      await until("the daemon has recorded what it did", async () =>
        (await storedBodies(cluster, "THSM_AUDIT", "misbehaviour")).some(
          ({ verdict }) => verdict === "culprit",
        ),
      );
    } finally {
      await liar.close();
    }
    await knot.stop();
    file = cluster.path("k", "out", `${zone}.zone`);
  });
  after(() => cluster.close());

  it("is clean apart from naming the faulty node", async () => {
    const { stdout } = await cluster.thsm("--json", "audit", "verify");
    const { findings } = JSON.parse(stdout.toString("utf8")) as { findings: Finding[] };
    const real = findings.filter(({ severity }) => severity === "finding");
    expect(new Set(real.map(({ node }) => node))).to.deep.equal(new Set(["n2"]));
    const codes = new Set(real.map(({ code }) => code));
    // What was asked of n2 when it was killed may be delivered to its successor too, which answers otherwise.
    codes.delete("AUDIT_SHARE_DUPLICATE");
    expect([...codes].toSorted()).to.deep.equal([
      // The daemon put on record
      "AUDIT_NODE_CULPRIT",
      // whom three honest shares do not prove guilty: with n4 dead it takes four that agree.
      "AUDIT_SUSPECT_SHARE",
      // So it was asked for a proof: that one is wrong by itself.
      "AUDIT_WRONG_PROOF",
    ]);
    // The daemon that was killed could not close its sessions; what it had asked for just then has no result.
    const expected = ["AUDIT_SESSION_OPEN", "AUDIT_REQUEST_WITHOUT_RESULT", "AUDIT_NODE_SUSPECT"];
    for (const { severity, code, node = "n2" } of withoutReceipts(findings)) {
      if (severity === "note")
        expect({ node, code }).to.satisfy(() => node === "n2" && expected.includes(code));
    }
  });

  it("finds every RRSIG in the audit log, and exits with 0", async () => {
    const { code, text, stdout } = await cluster.thsm("--json", "audit", "zone", file);
    expect(code, text).to.equal(0);
    const report = JSON.parse(stdout.toString("utf8")) as ZoneReport;
    expect(report.rrsigs).to.be.greaterThan(20);
    expect(report).to.deep.include({ matched: report.rrsigs, findings: [] });
    expect(report.keys).to.have.length(2);
    // What the signings before left.
    expect(report.keys.some(({ elsewhere }) => elsewhere.count > 0)).to.equal(true);
  });

  it("shows for every RRSIG which request produced it", async () => {
    const questions: { signature: string }[] = [];
    for await (const record of zoneRecords(createInterface({ input: createReadStream(file) }))) {
      if (record.type === "RRSIG") questions.push({ signature: rrsigOf(record).signature });
    }
    const stories = await storiesOf(questions);
    const told = new Set(
      stories.flatMap(({ signatures }) =>
        signatures.filter(({ isValid }) => isValid).map(({ signature }) => signature),
      ),
    );
    for (const { signature } of questions) {
      expect([...told]).to.include(Buffer.from(signature, "base64url").toString("base64"));
    }
    for (const { outcome, quorum, application, recombined, inputs } of stories) {
      expect({ outcome, quorum: quorum.length }).to.deep.equal({ outcome: "signed", quorum: 3 });
      expect(application).to.match(/knotd/);
      expect(recombined).to.equal(inputs.length);
    }
    const blamed = stories.flatMap(({ findings }) => findings.flatMap(({ node }) => node ?? []));
    expect(["n2"]).to.include.members(blamed);
  });

  // By its request: the zone need not have that signature in the end.
  it("shows which node sent an invalid share, and that signing still succeeded", async () => {
    const stories = await storiesOf(spoilt.map((rid) => ({ rid })));
    // Among them may be what n2 had answered when it was killed, and was delivered again.
    const story = stories.find(({ quorum }) => !quorum.includes("n2"));
    expect(story).to.include({ outcome: "signed" });
    expect(story?.quorum).to.have.length(3);
    expect(new Set(story?.findings.map(({ node }) => node))).to.deep.equal(new Set(["n2"]));
  });

  async function storiesOf(questions: readonly Question[]): Promise<readonly SigningStory[]> {
    const history = await openHistory({ configFile: auditorConfigOf(cluster.dir) });
    try {
      return (await explainSignings(history.source, history.cluster, questions)).stories;
    } finally {
      await history.close();
    }
  }

  it("can be queried on the command line by name and record type", async () => {
    const { text } = await cluster.thsm("audit", "explain", "--zone", file, "@", "SOA");
    expect(text)
      .to.match(/knotd/)
      .and.to.match(/verifies under the public key/);
    const other = Buffer.alloc(128, 7).toString("base64");
    const nobody = await cluster.thsm("audit", "explain", other);
    expect(nobody.code).to.equal(3);
    expect(nobody.text).to.contain("no client of the cluster requested this signature");
  });
});

async function keysOf(
  cluster: TestCluster,
): Promise<Awaited<ReturnType<typeof cluster.makeKey>>[]> {
  const client = await cluster.client();
  try {
    return [...(await client.keys("dns"))];
  } finally {
    await client.close();
  }
}
