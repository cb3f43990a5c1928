import { expect } from "chai";
import {
  listSignings,
  replayHistory,
  Statistics,
  type AuditedEvent,
} from "../../src/audit/index.js";
import { NameIndex } from "../../src/audit/questions/name-index.js";
import { dnskeyNameOf } from "../../src/keys/group-key.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder, historyWithClaimedEpochs } from "./history.js";

describe("the node names that the audit shows for a signing request", () => {
  it("come from the dealing that the request names, although another dealing claimed the epoch first", () => {
    const names = new NameIndex();
    for (const [hash, node] of [
      ["refused", "n9"],
      ["active", "n1"],
    ]) {
      const body = { type: "redealt", key: "k", epoch: 1, parties: [node] };
      names.see({ body, message: { hash } } as unknown as AuditedEvent);
    }
    expect(names.parties({ key: "k", epoch: 1, dealing: "active" }, [1])).to.deep.equal(["n1"]);
  });

  it("come from the accepted dealing in the list of signings, if the request names only the epoch", async () => {
    const { streams, cluster } = historyWithClaimedEpochs();
    const quorums: string[] = [];
    for await (const item of listSignings(memoryHistory(streams), cluster)) {
      if (item.type === "signing" && item.line.kind === "sign")
        quorums.push(item.line.quorum.join());
    }
    expect(quorums).to.deep.equal(["ada,bob", "ada,bob"]);
  });

  it("come from the accepted dealing in the node and key statistics, although a refused dealing claimed the same epoch", async () => {
    const { streams, cluster, nodes, key } = historyWithClaimedEpochs();
    const statistics = new Statistics(nodes);
    const options = { events: true, signings: true };
    for await (const item of replayHistory(memoryHistory(streams), cluster, options))
      statistics.add(item);
    expect({
      combined: statistics.nodes.values().map(({ node, combined }) => `${node} ${combined}`),
      parties: statistics.keys.get(key)?.parties,
    }).to.deep.equal({ combined: ["ada 2", "bob 2", "cyd 0"], parties: nodes });
  });
});

describe("the key that the audit names for a public key", () => {
  it("is the one that was activated, although an interrupted import proposed it first", async () => {
    const history = new HistoryBuilder();
    history.propose({ key: "ab".repeat(16) });
    history.makeKey(history.openSession());
    const names = new NameIndex();
    let publicKey = "";
    const source = memoryHistory(history.streams);
    for await (const item of replayHistory(source, history.cluster, { events: true })) {
      if (item.type !== "event") continue;
      names.see(item.event);
      const { body } = item.event;
      if (body && "type" in body && body.type === "proposed") publicKey = dnskeyNameOf(body)!;
    }
    expect(names.keysOf(publicKey).map(({ key }) => key)).to.deep.equal([
      history.key,
      "ab".repeat(16),
    ]);
  });
});
