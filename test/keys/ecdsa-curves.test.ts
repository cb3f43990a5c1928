import { expect } from "chai";
import { namedCurves } from "../../src/dns/ecdsa-curves.js";
import { ecdsaCurves } from "../../src/scheme/ecdsa/curves.js";

describe("the DNS code's own table of ECDSA curves", () => {
  it("agrees with the curves of the threshold signing code", () => {
    for (const field of ["algorithm", "name", "openssl", "hash", "numberLength"] as const) {
      expect(namedCurves.map((curve) => curve[field])).to.deep.equal(
        ecdsaCurves.map((curve) => curve[field]),
      );
    }
  });
});
