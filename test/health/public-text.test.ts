/** @module What a machine's report discloses of its findings. */
import { expect } from "chai";
import { withOwn } from "../../src/health/cluster/machines.js";
import { doctorCodes } from "../../src/health/faults.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { publicly } from "../../src/health/host/public-text.js";
import { currentUser } from "../../src/base/process/users.js";

const pin = "48291673";
const resident = {
  name: "ns",
  role: "client",
  configFile: "",
  owner: currentUser(),
  isJoined: true,
} as const;

function reportAfter(checks: (run: DoctorRun) => void, staysHere = false) {
  const run = new DoctorRun("report");
  run.facts.add(resident);
  run.facts.checked.add("nats.example:4222");
  checks(run);
  return run.facts.reportOf(resident, run.warnings, staysHere);
}

describe("a finding that a host publishes to the cluster in its health report", () => {
  it("quotes no text from the host, whatever the finding's code", () => {
    const text = `/etc/thsm/${pin}, thsm-node@${pin}.service, ${pin}.toml, NATS server ${pin}:1`;
    for (const code of doctorCodes) {
      const found = (staysHere: boolean): string =>
        JSON.stringify(
          reportAfter((run) => run.add({ code, text, fix: "", address: `${pin}:1` }), staysHere),
        );
      expect(found(false), code).not.to.include(pin);
      if (code !== "SERVER_OLD") expect(found(true), code).to.include(pin);
    }
  });

  it("names the cause, and Threshold HSM's own files and systemd units", () => {
    const { findings } = reportAfter((run) => {
      run
        .of("client")
        .report("FILE_MISSING", `pinSource in /etc/thsm/client.toml names ${pin}`, "");
      run.report("UNIT", publicly`${"thsm-archive.timer"} of ${"ns"} has logged ${pin}`, "");
    });
    expect(findings).to.deep.equal([
      {
        code: "machine-fault",
        cause: "FILE_MISSING",
        text: "a file that the client needs does not exist (FILE_MISSING, pinSource, client.toml)",
      },
      { code: "unit-fault", cause: "UNIT", text: "thsm-archive.timer of ns has logged …" },
    ]);
  });

  it("has the numbers that a check has counted, but no digits from a text", () => {
    const { findings } = reportAfter((run) => run.report("UNIT", publicly`${3} of ${"1234"}`, ""));
    expect(findings[0]?.text).to.equal("3 of …");
  });

  it("names the component whose disk is full, and the effect on a key rollover", () => {
    const { findings } = reportAfter((run) => {
      run.of("node").report("DISK_FULL", "/a", "");
      run.of("backups").report("DISK_FULL", "/b", "");
    });
    expect(findings[0]?.text).to.include("disk space for the node");
    expect(findings[1]?.text).to.include("a rollover stops its zone");
  });

  it("names a NATS server of the roster", () => {
    const address = "nats.example:4222";
    const text = `${address} is silent`;
    const { findings } = reportAfter((run) =>
      run.add({ code: "SERVER_REFUSES", text, fix: "", address }),
    );
    expect(findings[0]?.address).to.equal(address);
    expect(findings[0]?.text).to.include(address);
  });

  it("is not shown on the publishing host, which shows the finding's full text instead", () => {
    const [published, own] = [false, true].map((staysHere) =>
      reportAfter((run) => run.report("PIN_WRONG", "wrong PIN in /etc/knot/pin", ""), staysHere),
    );
    expect(withOwn([published!], [own!], true, Date.now())[0]?.findings).to.deep.equal(
      own!.findings,
    );
  });
});
