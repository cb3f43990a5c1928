import { expect } from "chai";
import { parseAlgorithm } from "../../src/cli/key/kinds.js";

describe("thsm key generate --algorithm", () => {
  it("accepts the common names of each algorithm", () => {
    for (const [kind, names] of [
      ["ed25519", ["ed25519", "Ed25519", "15"]],
      ["p256", ["p256", "P-256", "ECDSAP256SHA256", "13"]],
      ["p384", ["p384", "P-384", "ECDSAP384SHA384", "14"]],
      ["rsa", ["rsa", "RSASHA256"]],
    ] as const) {
      for (const name of names) expect(parseAlgorithm(name), name).to.equal(kind);
    }
    for (const wrong of ["", "16", "P-521", "ed448"]) {
      expect(() => parseAlgorithm(wrong)).to.throw("expected rsa, ed25519");
    }
  });
});
