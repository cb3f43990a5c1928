import { expect } from "chai";
import { ReplicaWatch, type ReplicaOptions } from "../../src/agent/replica/watch.js";
import { keyStepDown } from "../../src/deployment/agent-permissions.js";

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
      expect(subjects.includes(keyStepDown)).to.equal(stepsDown);
    });
  }
});
