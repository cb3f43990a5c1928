import { expect } from "chai";
import { open } from "../../src/audit/checks/admit.js";
import { Recent } from "../../src/audit/checks/recent.js";
import { memoryHistory } from "./audited.js";
import { honestHistory } from "./history.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";

describe("the part of an audit log that the audit treats as recent", () => {
  it("consists of the messages signed in the log's last two minutes, in whatever order the streams are read", async () => {
    const history = honestHistory();
    const before = keptStreams.map((stream) => history.streams[stream].length);
    history.pause(600_000);
    history.signed(history.openSession());
    for (const streams of [keptStreams, keptStreams.toReversed()]) {
      const recent = new Recent();
      for (const stream of streams) {
        for await (const entry of memoryHistory(history.streams).entries(stream)) {
          const { admitted } = open(history.cluster, stream, entry);
          if (admitted !== undefined) recent.see(stream, admitted[0]);
        }
      }
      expect(keptStreams.map((stream) => recent.settled(stream))).to.deep.equal(before);
    }
  });
});
