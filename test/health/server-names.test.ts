import type { ClusterInfo } from "@nats-io/jetstream";
import { expect } from "chai";
import { nameReplicas } from "../../src/health/cluster/server-names.js";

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

describe("thsm status, for a NATS server whose name the other servers have forgotten,", () => {
  it("identifies the missing server by its configured address, whether nothing or an unrelated NATS server answers there", () => {
    for (const third of [undefined, "NDEBIAN"])
      expect(named([unknown], ["s1", "s2", third])).to.deep.equal(["host3:4222"]);
  });

  it("takes the server's name from another stream, so that the server is counted once", () => {
    expect(named([unknown, "s3"], ["s1", "s2", undefined])).to.deep.equal(["s3", "s3"]);
  });

  it("does not guess which of two unreachable addresses is the server's", () => {
    expect(named([unknown], ["s1", undefined, undefined])).to.deep.equal([unknown]);
  });
});
