/** @module The doctor's check of the link to NATS, and whether its commands are complete. */
import { expect } from "chai";
import { restartUnits, restore } from "../../src/health/host/fix-commands.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { linkFault, probeLink } from "../../src/health/host/nats/link.js";

describe("thsm doctor's check of the network link to a NATS server", () => {
  const times = (...slow: number[]): number[] => [...slow, ...Array<number>(15).fill(30)];

  it("distinguishes loss and delay from a good link and from a server that is down", () => {
    expect(linkFault(times(1030))).to.equal(undefined);
    expect(linkFault([Infinity, Infinity, Infinity])).to.equal(undefined);
    expect(linkFault(times(1030, 1030, Infinity))?.text).to.include("loses packets: 3 of 18");
    expect(linkFault([800, 810, 820])?.text).to.include("takes 800 ms");
  });

  it("does not mistake its own wait for a processor for lost packets", async () => {
    const faultAfter = (stallMs: number) => {
      let count = 0;
      return probeLink(
        async () => (++count < 13 ? 1 : 1001),
        () => (count < 13 ? 0 : stallMs),
      );
    };
    expect(await faultAfter(1000)).to.equal("unchecked");
    expect(await faultAfter(0))
      .to.have.property("text")
      .that.includes("loses packets: 8 of 20");
  });
});

describe("the repair commands that thsm doctor suggests", () => {
  it("postpone a restart if another check of that service finds a fault, but not if it only advises hardening", () => {
    const run = new DoctorRun();
    run.of("nodeProcess").report("NODE_AWAY", "down", restartUnits(["thsm-node@node.service"]));
    run.of("node").report("SWAP", "swap", "swapoff -a");
    run.of("server").report("SETTING_WRONG", "another service", "edit");
    expect(run.findings[0]?.command).to.equal("systemctl restart thsm-node@node");
    run.of("node").report("SETTING_WRONG", "a", "edit");
    expect(run.findings[0]?.command).to.match(
      /^thsm doctor +# .*SETTING_WRONG; then: systemctl restart/,
    );
  });

  it("say where to find a file that must be copied", () => {
    expect(restore("/absent/ca.pem")).to.include("your backup");
  });
});
