/** @module The case of the names in canonical RDATA. */
import { expect } from "chai";
import { zoneRecords } from "../../src/dns/master-file.js";
import { rdataOf } from "../../src/dns/rdata.js";

async function canonical(record: string): Promise<string | undefined> {
  const [one] = await Array.fromAsync(zoneRecords(["$ORIGIN Up.Test.", `@ ${record}`]));
  return rdataOf(one!)?.toString("latin1");
}

function generic(type: string, rdata: string): string {
  return `${type} \\# ${rdata.length} ${Buffer.from(rdata, "latin1").toString("hex")}`;
}

describe("canonical RDATA", () => {
  it("keeps the origin's case only in the types that keep the case of names", async () => {
    expect(await canonical("HTTPS 1 Pool")).to.equal("\0\x01\x04Pool\x02Up\x04Test\0");
    expect(await canonical("SVCB 1 @")).to.equal("\0\x01\x02Up\x04Test\0");
    expect(await canonical("MX 1 Pool")).to.equal("\0\x01\x04pool\x02up\x04test\0");
  });

  it("has A-labels", async () => {
    expect(await canonical("NS ns.bücher.")).to.equal("\x02ns\x0dxn--bcher-kva\0");
    expect(await canonical("HTTPS 1 Ns.bücher.")).to.equal("\0\x01\x02Ns\x0dxn--bcher-kva\0");
  });

  it("lowers the names in the generic form, and nothing else", async () => {
    for (const [type, rdata, expected] of [
      ["MX", "\0A\x02MX\0", "\0A\x02mx\0"],
      ["RP", "\x01A\0\x01B\0", "\x01a\0\x01b\0"],
      ["NAPTR", "\0A\0B\x01U\x03SIP\0\x01X\0", "\0A\0B\x01U\x03SIP\0\x01x\0"],
      ["HTTPS", "\0\x01\x01A\0", "\0\x01\x01A\0"],
      ["TXT", "\x01A", "\x01A"],
      ["MB", "\x01a\0", "\x01a\0"],
    ] as const)
      expect(await canonical(generic(type, rdata)), type).to.equal(expected);
  });

  it("is unknown for an obsolete type with upper case, and for a truncated name", async () => {
    expect(await canonical(generic("MB", "\x01A\0"))).to.equal(undefined);
    expect(await canonical(generic("MX", "\0\x01\x05a"))).to.equal(undefined);
  });
});
