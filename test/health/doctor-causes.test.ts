/** @module How the doctor finds causes outside its own files: the network, Knot's zones and the NATS store. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { privateKeysOf } from "../../src/health/host/zones/knot-zones.js";
import { checkStore } from "../../src/health/host/nats/nats-store.js";
import { explainAbsence, reportRefusal } from "../../src/health/host/nats/servers.js";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { explainFailure } from "../../src/streams/connection/connect-failure.js";
import { currentUser } from "../../src/base/process/users.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import { reportWarnings } from "../../src/health/host/cluster-view.js";

describe("thsm doctor's explanation of an unreachable NATS server", () => {
  async function explain(host: string, error: string): Promise<string> {
    const { kind: failure, cause: absence } = explainFailure(new Error(error));
    const { text, fix } = await explainAbsence({ server: `tls://${host}:4222`, absence, failure });
    return `${text} → ${fix}`;
  }

  it("shows the address that the name has here, and warns of a restart while that may be wrong", async () => {
    expect(await explain("localhost", "timeout"))
      .to.match(/resolves to (127\.0\.0\.1|::1) here/)
      .and.include("before you restart");
    expect(await explain("192.0.2.7", "timeout")).to.not.include("resolves");
  });

  it("starts with commands for this machine if the server's host may be down, or has no route", async () => {
    for (const error of ["timeout", "connect ENETUNREACH"])
      expect(await explain("192.0.2.7", error)).to.include("→ ip route get 192.0.2.7; ping");
    expect(await explain("192.0.2.7", "ECONNREFUSED")).to.match(
      /→ systemctl start .*# on 192.0.2.7$/,
    );
  });

  it("suspects the MTU only if the connection stalls after the greeting", async () => {
    const commandAfter = (error: string): string => {
      const run = new DoctorRun();
      reportRefusal(run, "n1", "tls://192.0.2.7:4222", explainFailure(new Error(error)));
      return run.findings[0]!.command;
    };
    expect(commandAfter("timeout")).to.include("MTU");
    expect(commandAfter("Authorization Violation")).to.not.include("MTU");
    expect(await explain("192.0.2.7", "timeout")).to.not.include("MTU");
  });
});

describe("thsm doctor's comparison of Knot's key list with the token", () => {
  it("does not expect Knot's public-only keys to be on the token", () => {
    const list =
      "0a1b 12345 KSK ED25519 created=1 publish=1\n2c3d 23456 ZSK ED25519 public-only created=1\n";
    expect(privateKeysOf(list)).to.deep.equal([{ id: "0a1b", role: "KSK", tag: 12_345 }]);
  });

  it("does not expect a key that has left the zone to be on the token", () => {
    const list = "0a1b 1 ZSK ED25519 active=1 remove=5\n2c3d 2 ZSK ED25519 active=1 remove=7\n";
    expect(privateKeysOf(list, 6)).to.deep.equal([{ id: "2c3d", role: "ZSK", tag: 2 }]);
  });
});

describe("thsm doctor's check of a NATS server's storage directory", () => {
  const config = 'accounts {\n  THSM {\n    "$JS.API.CONSUMER.INFO.THSM_DEAL.node-n1"\n';

  async function look(folders: readonly string[], text = config): Promise<string[]> {
    const store = await mkdtemp(join(tmpdir(), "thsm-store-"));
    try {
      for (const folder of folders)
        await mkdir(join(store, "jetstream/THSM/streams", folder), { recursive: true });
      const round = new DoctorRun();
      await checkStore(round, store, text);
      return round.findings.map((one) => `${one.code} ${one.text} → ${one.command}`);
    } finally {
      await rm(store, { recursive: true });
    }
  }

  it("distinguishes the cluster's store from an empty, an incomplete and a foreign one", async () => {
    expect(await look([...keptStreams, "THSM_DEAL/obs/node-n1"])).to.deep.equal([]);
    expect((await look([])).join()).to.match(/^STREAM_MISSING .* lacks the streams .* → findmnt /);
    const others = keptStreams.filter((name) => name !== "THSM_KEY");
    expect((await look(others)).join()).to.include("lacks the streams THSM_KEY.");
    expect((await look([...keptStreams, "THSM_DEAL/obs/node-x"])).join()).to.include(
      "another cluster",
    );
  });

  it("accepts that one of several servers holds only some streams", async () => {
    expect(await look(["THSM_KEY"], `${config}"nats-route://other:6222"`)).to.deep.equal([]);
  });

  it("advises bringing back the old store, not creating new streams, if a node has seen the streams before", () => {
    for (const missing of [["THSM_REQ"], keptStreams]) {
      const round = new DoctorRun();
      reportWarnings(round, {
        findings: [
          { code: "stream-missing", text: "", streams: missing },
          { code: "node-halted", node: "n1", text: "THSM_REQ no longer exists" },
        ],
      });
      expect(round.findings.map(({ code }) => code)).to.deep.equal([
        "STREAM_MISSING",
        "NODE_REFUSES",
      ]);
      for (const { text, command } of round.findings) {
        expect(text).to.match(/mount or put back the original store/i);
        expect(command).to.not.include("provision");
      }
    }
  });
});

describe("thsm doctor's advice for another machine", () => {
  it("says to run the command on the host of a NATS server, instead of using the server's name as a host name", () => {
    const round = new DoctorRun();
    reportWarnings(round, { findings: [{ code: "machine-fault", text: "", machine: "nats-n3" }] });
    expect(round.findings[0]?.command).to.include("# on the host of nats-n3");
  });

  it("names the takeover on a standby, and does not assume that the silent signer's host is up", () => {
    const round = new DoctorRun();
    const own = { name: "s2", role: "client", configFile: "", owner: currentUser() } as const;
    round.facts.add(own);
    reportWarnings(round, {
      findings: [
        { code: "zone-expiring", cause: "no-active", machine: "s2", zones: ["a"], text: "orphan" },
        { code: "report-missing", machine: "s1", text: "silent" },
      ],
    });
    expect(round.findings.map(({ command }) => command)).to.deep.equal([
      "thsm knot takeover    # on the host of s2",
      "thsm status    # start the host of s1 if it is down, or else run thsm doctor there",
    ]);
  });

  it("does not let the fault of one zone hide that of another key, or of the cluster", () => {
    const round = new DoctorRun();
    reportWarnings(round, {
      findings: [
        { code: "knot-fault", cause: "zone-key", text: "zone", keys: ["a"] },
        { code: "no-signing", text: "cluster" },
        { code: "key-destroyed", text: "same key", keys: ["a"] },
        { code: "key-destroyed", text: "other key", keys: ["b"] },
      ],
    });
    expect(round.findings.map(({ text }) => text)).to.deep.equal(["zone", "cluster", "other key"]);
  });
});
