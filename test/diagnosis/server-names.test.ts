import type { ClusterInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import { nameReplicas } from "../../src/diagnosis/cluster/server-names.js";
import { findingsOfStreams } from "../../src/diagnosis/cluster/streams.js";

const unknown = "Server name unknown at this time (peerID: cnrtt3eg)";

/** Each stream is on s1, s2 and one of `thirds`. The servers greet with `greeted`. */
function named(thirds: string[], greeted: (string | undefined)[]): unknown[] {
  const streams = thirds.map(
    (name) => ({ leader: "s1", replicas: [{ name: "s2" }, { name }] }) as ClusterInfo,
  );
  nameReplicas(
    streams,
    greeted.map((name, i) => ({ server: `tls://host${i + 1}`, ...(name && { name }) })),
  );
  return streams.map(({ replicas }) => replicas?.[1]?.name);
}

describe("the status of a server whose name NATS has forgotten", () => {
  it("has its address, even if another NATS server has taken the port", () => {
    for (const third of [undefined, "NDEBIAN"])
      expect(named([unknown], ["s1", "s2", third])).to.deep.equal(["host3:4222"]);
  });

  it("has the name that another stream knows, so that the server counts once", () => {
    expect(named([unknown, "s3"], ["s1", "s2", undefined])).to.deep.equal(["s3", "s3"]);
  });

  it("does not guess between two unreachable addresses", () => {
    expect(named([unknown], ["s1", undefined, undefined])).to.deep.equal([unknown]);
  });

  it("omits the placeholder from the nodes' report", () => {
    const text = `NATS server ${unknown} does not replicate`;
    const faults = [{ code: "server-away", stops: "nothing", text }] as const;
    const [found] = findingsOfStreams({ views: [], denied: [] }, faults, true);
    expect(found?.text).to.equal("one NATS server does not replicate");
  });
});
