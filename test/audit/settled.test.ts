import { expect } from "chai";
import { hash } from "node:crypto";
import * as fc from "fast-check";
import { Settled } from "../../src/audit/checks/settled.js";

const id = fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => {
  return Buffer.from(bytes).toString("base64url");
});
const name = fc.record({ client: fc.constantFrom("knot", "bind"), rid: id });

const hashOf = (text: string): string => hash("sha256", text);

describe("the audit's table of the ids of fully checked requests", () => {
  it("contains exactly the inserted ids as it grows", async () => {
    const names = fc.uniqueArray(name, {
      minLength: 3000,
      maxLength: 3000,
      selector: ({ client, rid }) => `${client}.${rid}`,
    });
    await fc.assert(
      fc.property(names, (all) => {
        const settled = new Settled();
        const [inside, outside] = [all.slice(0, 2500), all.slice(2500)];
        for (const [index, one] of inside.entries()) {
          settled.add(one, hashOf(one.rid), index % 2 === 0, index % 3 === 0 ? [1, 32] : []);
        }
        for (const [index, one] of inside.entries()) {
          expect(settled.has(one)).to.equal(true);
          expect(settled.isOf(one, hashOf(one.rid))).to.equal(true);
          expect(settled.isOf(one, hashOf(one.client))).to.equal(false);
          expect(settled.takePending(one, 2)).to.equal(false);
          for (const party of [32, 1]) {
            expect(settled.takePending(one, party)).to.equal(index % 3 === 0);
            expect(settled.takePending(one, party)).to.equal(false);
          }
          expect(settled.close(one)).to.equal(index % 2 === 0);
          expect(settled.close(one)).to.equal(true);
        }
        for (const one of outside) expect(settled.has(one)).to.equal(false);
      }),
      { numRuns: 2 },
    );
  }).timeout(60_000);

  it("distinguishes ids that differ only after their first 128 bits", () => {
    const settled = new Settled();
    const rid = "A".repeat(21);
    settled.add({ client: "knot", rid: `${rid}A` }, hashOf(rid), true, []);
    expect(settled.has({ client: "knot", rid: `${rid}B` })).to.equal(false);
    expect(settled.has({ client: "bind", rid: `${rid}A` })).to.equal(false);
  });
});
