/** @module When a host reports again before its usual period has passed. */
import { readFileSync } from "node:fs";
import { expect } from "chai";
import { isUnsettled } from "../../src/cli/report-soon.js";
import { MachineReport } from "../../src/streams/channels/machine-report.js";

const sent = (...codes: string[]) => ({
  report: Object.assign(new MachineReport(), { findings: codes.map((code) => ({ code })) }),
});

describe("a machine's next health report", () => {
  it("comes early after a boot, a failed publication, or a finding that affects signing", () => {
    expect(isUnsettled([sent()], 30)).to.equal(true);
    expect(isUnsettled([{ ...sent(), error: new Error("away") }], 3600)).to.equal(true);
    expect(isUnsettled([sent(), sent("pin-wrong")], 3600)).to.equal(true);
    expect(isUnsettled([sent(), sent("machine-fault")], 3600)).to.equal(false);
  });

  it("is sent before release 0.4.0 would consider it overdue, even if a NATS login times out", () => {
    const timer = readFileSync("packaging/systemd/thsm-report.timer", "utf8");
    expect(Number(/^OnUnitActiveSec=(\d+)s$/m.exec(timer)?.[1]) + 15).to.be.below(100);
  });
});
