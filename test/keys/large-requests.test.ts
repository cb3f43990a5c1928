/** @module Requests of more than 64 inputs, which members of release 0.6.0 would refuse. */
import { expect } from "chai";
import type { KeyAlgorithm } from "../../src/client/api.js";
import { checkKeyOptions, maxInputsOfNew } from "../../src/client/keygen/key-proposal.js";
import { clusterFileOf } from "../../src/deployment/roster-toml.js";
import { Cluster } from "../../src/identity/cluster.js";
import { describeChange } from "../../src/identity/roster-text.js";
import { policyViolation } from "../../src/keys/policy.js";
import { signRequest } from "../support/requests.js";
import { advance, rosterCluster } from "../support/rosters.js";

const algorithms = ["p256", "p384", "ed25519", "rsa"] as const;
const limitsIn = (cluster: Cluster): number[] =>
  algorithms.map((algorithm) => maxInputsOfNew(cluster, algorithm));

describe("large requests", () => {
  it("are allowed to new ECDSA keys once a roster says so, which its approvers see", () => {
    const cluster = rosterCluster();
    const before = cluster.roster!;
    expect(limitsIn(cluster)).to.deep.equal([64, 64, 64, 64]);
    advance(cluster, { largeRequests: true });
    expect(describeChange(before, cluster.roster!).join()).to.include("256 inputs");
    advance(cluster, { retire: ["eve"] });
    expect(limitsIn(cluster)).to.deep.equal([256, 256, 64, 64]);
  });

  it("are covered by the first roster's hash, and written to cluster.toml", () => {
    const roster = { quorum: 3, archiving: ["aud"], largeRequests: true };
    const { name, servers, rosters } = rosterCluster({ roster });
    expect(rosters[0]!.hash).to.not.equal(rosterCluster().roster!.hash);
    const copy = new Cluster(clusterFileOf({ name, servers }, rosters), "/");
    expect(limitsIn(copy)).to.deep.equal([256, 256, 64, 64]);
  });

  it("cannot be chosen for a key while the roster does not allow them", () => {
    const cluster = rosterCluster();
    const check = (algorithm: KeyAlgorithm) => (): void => {
      const { length } = cluster.parties;
      const terms = { client: "alice", threshold: length, minimum: length, enrollmentMs: 1000 };
      const maxInputs = maxInputsOfNew(cluster, algorithm);
      const options = { token: "zones", label: "k", algorithm, policy: { maxInputs: 65 } };
      checkKeyOptions({ ...terms, maxInputs }, cluster, options);
    };
    expect(check("p256")).to.throw("at most 64");
    advance(cluster, { largeRequests: true });
    expect(check("p256")).to.not.throw();
    expect(check("rsa")).to.throw("at most 64");
  });

  it("are refused for other algorithms, whatever the key's policy says", () => {
    const violations = ["ecdsa", "eddsa", "pkcs1v15"].map((encoding) => {
      const inputs = Array.from({ length: 65 }, () => "00".repeat(32));
      const request = signRequest({
        client: "alice",
        key: "0".repeat(32),
        encoding,
        hash: "sha256",
        inputs,
      });
      const { algorithm, scheme } = request;
      const proposal = {
        algorithm,
        scheme,
        encodings: [encoding],
        hashes: ["sha256"],
        maxInputs: 256,
      };
      return policyViolation(request, { proposal, dealing: { proposal, epoch: 0 } } as never);
    });
    const refusal = "expected at most 64 inputs, got 65";
    expect(violations).to.deep.equal([undefined, refusal, refusal]);
  });
});
