/** @module `thsm cluster recover --omit`, against a real NATS server. */
import { readFile, writeFile } from "node:fs/promises";
import { expect } from "chai";
import { recoverKeys } from "../../src/audit/history/recover.js";
import { formatEntry } from "../../src/streams/files/entry-line.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { allKeys, streamNames } from "../../src/streams/wire/subjects.js";
import { keyMessage } from "../streams/messages.js";
import { startCluster, type TestCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { omissionIn } from "../../src/admin/cluster/recover.js";

describe("thsm cluster recover --omit, which drops one client's key events from a given time on,", () => {
  let cluster: TestCluster | undefined;
  after(() => cluster?.stop());

  it("republishes all other events, and adds the wrongly dropped events when it is repeated with a later time", async () => {
    const own = (cluster = await startCluster({ nodes: ["n1", "n2"] }));
    const file = `${own.dir}/cluster.toml`;
    const text = await readFile(file, "utf8");
    await writeFile(
      file,
      text.replace('name = "bob"', "$&\nretired = true").replace(', "bob"]', "]"),
    );
    const messages = ["bob", "bob", "alice", "bob", "bob"].map((sender, i) =>
      Object.assign(keyMessage(own.key(sender), { type: "later" }), {
        seq: i + 1,
        time: `2026-01-0${i + 1}T00:00:00.000Z`,
      }),
    );
    const sources = [`${own.dir}/n1.ndjson`, `${own.dir}/n2.ndjson`];
    const log = messages.map((message) => formatEntry({ seq: message.seq, message })).join("");
    for (const source of sources) await writeFile(source, log);
    const logins = [await own.clientConfig("alice")] as const;
    const reader = new StreamReader(await own.connect("n1"));
    const recover = async (since: string): Promise<[string[], string]> => {
      const { warnings } = await recoverKeys({
        sources,
        logins,
        ...omissionIn({ omit: "bob", since }),
      });
      const last = await reader.lastSeq(streamNames.keys, allKeys);
      const stored: string[] = [];
      for await (const entry of reader.replay(streamNames.keys, 1, last)) {
        stored.push("message" in entry ? entry.message.hash : "junk");
      }
      return [stored, warnings.join()];
    };
    const hashes = (...indices: number[]): unknown[] => indices.map((i) => messages[i]?.hash);

    const [early, warning] = await recover("2026-01-02T00:00");
    expect(early).to.deep.equal(hashes(0, 2));
    expect(warning).to.include("left out 3 messages because of what bob published");
    const [later] = await recover("2026-01-03T00:00");
    expect([...new Set(later)]).to.have.members(hashes(0, 1, 2));
  });

  it("needs both the client and a valid time", async () => {
    for (const flags of [
      { omit: "bob" },
      { keep: ["a".repeat(32)] },
      { since: "2026-01-01" },
      { omit: "bob", since: "yesterday" },
    ]) {
      await failure(() => omissionIn(flags), "ERR_INVALID_ARGUMENT");
    }
  });
});
