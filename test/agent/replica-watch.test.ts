import { expect } from "chai";
import type { CountedCopy } from "../../src/agent/replica/counter-watch.js";
import type { ReplicaOptions } from "../../src/agent/replica/options.js";
import { ReplicaWatch } from "../../src/agent/replica/watch.js";
import { stepDownOf } from "../../src/deployment/agent-permissions.js";

describe("an agent that has yet to read its copy of THSM_KEY", () => {
  for (const [what, leader, messages, stepsDown] of [
    ["ends the leadership of a server that lacks entries", "s1", 7, true],
    ["lets a server with all entries lead", "s1", 9, false],
    ["leaves another leader alone", "s3", 7, false],
  ] as const) {
    it(what, async () => {
      const subjects: string[] = [];
      const cluster = { leader, replicas: [{ name: "s2", active: 1 }] };
      const info = { cluster, state: { messages, last_seq: 9 } };
      const request = (subject: string) => {
        subjects.push(subject);
        return Promise.resolve({ json: () => info });
      };
      const files = { config: { name: "s1", storeDir: "store", hosts: ["a", "b", "c"] } };
      const options = { files, connection: { request }, peers: () => [] };
      await new ReplicaWatch(options as unknown as ReplicaOptions).handOver();
      expect(subjects.includes(stepDownOf("THSM_KEY"))).to.equal(stepsDown);
    });
  }
});

describe("an agent whose server leads a large stream with a gap", () => {
  const gapped = { counters: { first: 1, last: 9, missing: 2 } };
  /** Returns the successors that it has chosen in three passes. */
  async function successors(copy: CountedCopy | undefined, peers: object[]): Promise<string[]> {
    const chosen: string[] = [];
    const cluster = { leader: "s1", replicas: ["s2", "s3"].map((name) => ({ name, active: 1 })) };
    const request = (subject: string, body: string) => {
      if (subject === stepDownOf("THSM_REQ")) chosen.push(JSON.parse(body).placement.preferred);
      return Promise.resolve({ json: () => ({ cluster, state: { num_deleted: 2 } }) });
    };
    const files = { config: { name: "s1", storeDir: "store", hosts: ["a", "b", "c"] } };
    const connection = { request, info: { jetstream: true, version: "2.15.4", server_id: "run" } };
    const options = { files, connection, peers: () => peers };
    const watch = new ReplicaWatch(options as unknown as ReplicaOptions);
    if (copy !== undefined) {
      watch.counted.copies.set("THSM_REQ", copy);
      watch.counted.lines = [];
    }
    expect(watch.isFit).to.equal(copy?.isUnfit !== true);
    for (let pass = 0; pass < 3; pass++) await watch.handOverCounted();
    return chosen;
  }
  const peer = (server: string, missing: number) => ({
    server,
    counters: [`THSM_REQ 1 9 ${missing}`],
  });

  it("hands over to a peer that lacks fewer entries", async () => {
    const peers = [peer("s2", 2), peer("s3", 0)];
    expect(await successors({ ...gapped, isUnfit: true }, peers)).to.deep.equal(["s3", "s3", "s3"]);
  });

  it("stays the leader if all servers have that gap", async () => {
    expect(await successors(gapped, [peer("s2", 2), peer("s3", 2)])).to.deep.equal([]);
  });

  it("hands over only once if it cannot compare the gap", async () => {
    const ofRelease = [{ server: "s2" }, { server: "s3" }];
    expect(await successors(gapped, ofRelease)).to.have.lengthOf(1);
    expect(await successors(undefined, ofRelease)).to.have.lengthOf(1);
  });
});
