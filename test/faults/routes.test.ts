import { expect } from "chai";
import { areConnected } from "../../tools/faults/routes.js";

describe("the routes between the NATS servers in a fault injection run", () => {
  const dialed = "ESTAB 0 0 10.77.0.1:40000 10.77.0.2:6222";
  const accepted = "ESTAB 0 0 [::ffff:10.77.0.2]:6222 [::ffff:10.77.0.1]:40000";
  const work = (...lines: string[]): boolean =>
    areConnected(new Map(Object.entries({ "10.77.0.1": lines.join("\n"), "10.77.0.2": accepted })));

  it("count as healthy with data in flight, whatever the members' connections do", () => {
    const member = "ESTAB 0 9 10.77.0.1:4222 10.77.0.9:40000 timer:(on,12sec,6)";
    expect(work(`${dialed} timer:(on,200ms,0)`, member, "")).to.equal(true);
  });

  it("count as unhealthy while any route retransmits, is closing, is missing or is open at only one end", () => {
    expect(work(`${dialed} timer:(on,12sec,6)`)).to.equal(false);
    expect(work(dialed.replace("ESTAB", "FIN-WAIT-1"))).to.equal(false);
    expect(work()).to.equal(false);
    expect(work(dialed, dialed.replace("40000", "40002"))).to.equal(false);
  });
});
