/** @module A header block of one byte crashes a nats-server that republishes it. */
import { join } from "node:path";
import { expect } from "chai";
import { openMember } from "../../../src/members/member.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { keptStreams, type StreamName } from "../../../src/streams/wire/subjects.js";
import { rawHeaders } from "../../streams/raw-headers.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";

describe("a message whose header block has one byte", function () {
  this.timeout(180_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
  });
  after(() => cluster.close());

  it("is treated as invalid in every stream, and stops neither the NATS server nor signing", async () => {
    const [client, node, auditor] = await Promise.all(
      ["client/client.toml", "nodes/n3/node.toml", "auditor/auditor.toml"].map(
        async (file) => (await openMember(join(cluster.dir, file))).connection,
      ),
    );
    try {
      // The auditor's subscription takes the messages into another account.
      const overheard = new Set<string>();
      auditor!.subscribe("thsm.v1.>", { callback: (_, one) => void overheard.add(one.subject) });
      await auditor!.flush();
      const key = "a".repeat(32);
      for (const [sender, subject, reader] of [
        [client, "thsm.v1.req.c1.s.1", auditor],
        [node, "thsm.v1.share.n3.c1.s.1", auditor],
        [client, "thsm.v1.audit.client.c1.s", auditor],
        [client, `thsm.v1.key.${key}`, auditor],
        [client, `thsm.v1.deal.n1.${key}`, undefined],
      ] as const) {
        const ack = await sender!.request(subject, "", {
          headers: rawHeaders("x"),
          timeout: 20_000,
        });
        const { stream, seq } = ack.json<{ stream: StreamName; seq: number }>();
        if (reader === undefined) continue;
        expect(await new StreamReader(reader).at(stream, seq), stream).to.have.property("junk");
        await eventually(subject, () => overheard.has(subject));
      }
      // Each node's consumers deliver the junk before the shares and requests of this key.
      await cluster.makeKey("after", 1024);
      const { code, text } = await cluster.thsm("sign", "--key", "after", import.meta.filename);
      expect(code, text).to.equal(0);
      const reader = new StreamReader(auditor!);
      await eventually("the removal of the junk from the work queue", async () => {
        const { first = 0 } = (await reader.state("THSM_DEAL")) ?? {};
        return first > 1;
      });
      const audit = await cluster.thsm("audit", "verify");
      for (const stream of keptStreams)
        expect(audit.text).to.match(RegExp(`AUDIT_BAD_.*${stream}`));
      expect(await cluster.log("nats")).not.to.include("panic");
    } finally {
      await Promise.all([client, node, auditor].map(async (one) => one?.close()));
    }
  });
});
