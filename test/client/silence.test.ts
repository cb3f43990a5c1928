import { expect } from "chai";
import { BlameBook } from "../../src/client/blame/blame-book.js";
import { Ledger, ledgerSubjects, readLedger } from "../../src/keys/evidence/ledger.js";
import { silentLogger } from "../../src/base/log.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { startCluster } from "../support/cluster.js";
import { replacements } from "../support/replace.js";

describe("a node that a client suspects only because of its silence", function () {
  this.timeout(60_000);
  const replace = replacements();
  const silenceMs = 3_600_000;

  it("is no longer a suspect once it answers in time", async () => {
    const cluster = await startCluster({ nodes: ["n1", "n2"] });
    after(() => cluster.stop());
    const connection = await cluster.connect("alice");
    const mine = new StreamReader(connection);
    const book = new BlameBook({
      cluster: cluster.cluster,
      client: "alice",
      connection,
      reader: mine,
      publisher: new Publisher(connection, mine, "alice"),
      identity: { require: () => cluster.key("alice") },
      log: silentLogger,
      onChange: () => undefined,
      silenceMs,
    });
    const codes = async (): Promise<string[]> => {
      const ledger = new Ledger(cluster.cluster);
      await readLedger(ledger, ledgerSubjects(cluster.cluster), mine);
      return ["n1", "n2"].flatMap((node) => ledger.of(node)).map(({ body }) => body.code);
    };
    const charge = { verdict: "suspect", text: "seen", evidence: [], messages: [] } as const;
    book.charge({ ...charge, node: "n1", code: "silent" });
    book.charge({ ...charge, node: "n2", code: "wrong-answer" });
    await book.idle();
    book.answered("n1");
    await book.idle();
    expect(await codes()).to.deep.equal(["silent", "wrong-answer"]);
    const { now } = Date;
    replace.value(Date, "now", () => now() + silenceMs);
    for (const node of ["n1", "n2"]) {
      book.answered(node);
      await book.idle();
    }
    expect(await codes()).to.deep.equal(["wrong-answer"]);
    book.close();
  });
});
