import { expect } from "chai";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { checkSyncing } from "../../src/health/host/roles/server.js";
import { requireUpgradePath } from "../../src/admin/join/packaged-server.js";

describe("the switch to the nats-server from our packages", () => {
  const three = ["s1", "s2", "s3"];
  const change = (names: string[], name: string, version: string) => () =>
    requireUpgradePath(names, [{ server: "", name, version }, { server: "" }], "2.15.3");

  it("is refused while one of three servers is too old, and the error gives the command for the intermediate release", () => {
    for (const version of ["2.9.10", "2.12.9", "2.14.6"])
      expect(change(three, "s2", version)).to.throw(/s2 runs .*go install \S+@v2\.14\.10/);
  });

  it("is allowed from nats-server 2.14.7, for a single server, and if the old server belongs to no cluster", () => {
    expect(change(three, "s2", "2.14.7")).not.to.throw();
    expect(change(["s1"], "s1", "2.9.10")).not.to.throw();
    expect(change(three, "NDEBIAN", "2.9.10")).not.to.throw();
  });
});

describe("thsm doctor's check that NATS syncs every write to disk", () => {
  for (const [what, settings, version, codes] of [
    ["reports a server that does not sync", {}, "2.10.0", ["SERVER_UNSYNCED"]],
    [
      "reports a server that does not sync if it uses TLS, even on loopback",
      { host: "127.0.0.1", tls: true },
      "2.15.3",
      ["SERVER_UNSYNCED"],
    ],
    ["accepts a server that syncs", { syncAlways: true }, "2.15.3", []],
    ["accepts a development cluster", { host: "127.0.0.1" }, "2.15.3", []],
    ["suggests no setting that would keep 2.9 from starting", {}, "2.9.10", []],
  ] as const) {
    it(what, () => {
      const run = new DoctorRun();
      checkSyncing(
        run,
        "/absent/agent.toml",
        { syncAlways: false, tls: false, host: "192.0.2.1", ...settings },
        version,
      );
      expect(run.findings.map(({ code }) => code)).to.deep.equal(codes);
    });
  }
});
