/** @module How the doctor finds causes outside its own files: the network, Knot's zones and the NATS store. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { privateKeysOf } from "../../src/diagnosis/host/zones/knot-zones.js";
import { checkStore } from "../../src/diagnosis/host/nats/nats-store.js";
import {
  explainPath,
  hostsEntries,
  type PathFacts,
} from "../../src/diagnosis/host/nats/network.js";
import { currentUser } from "../../src/process/users.js";
import { DoctorRun } from "../../src/diagnosis/host/doctor-run.js";
import { keptStreams } from "../../src/streams/wire/subjects.js";
import { reportHalted, reportWarnings } from "../../src/diagnosis/host/cluster-view.js";

describe("thsm doctor's explanation of an unreachable NATS server", () => {
  function explain(facts: Partial<PathFacts>): string {
    const { text, command } = explainPath(
      {
        server: "tls://nats.example.net:4222",
        stage: "silent",
        addresses: ["192.0.2.7"],
        inHosts: ["192.0.2.7"],
        inDns: [],
        connected: [],
        route: { text: "192.0.2.7 dev eth0 src 192.0.2.1", exists: true },
        ...facts,
      },
      "unreachable",
      { code: "SERVER_AWAY", text: "refused", command: "start it" },
    );
    return `${text} → ${command}`;
  }

  it("reads a host name's addresses from /etc/hosts, ignoring comments and longer host names", () => {
    const hosts =
      "192.0.2.7\tother NATS.example.net # old\n#192.0.2.8 nats.example.net\n192.0.2.9 nats.example.net.au\n::1 nats.example.net";
    expect(hostsEntries(hosts, "nats.example.net")).to.deep.equal(["192.0.2.7", "::1"]);
  });

  it("blames /etc/hosts if the running service or DNS knows another address", () => {
    const cure = /→ \$\{EDITOR:-vi\} \/etc\/hosts +# give nats.example.net the address 192.0.2.9$/;
    expect(explain({ connected: ["192.0.2.9"] }))
      .to.match(cure)
      .and.include("resolves to 192.0.2.7 (/etc/hosts)")
      .and.include("do not restart");
    expect(explain({ inDns: ["192.0.2.9"] })).to.match(cure);
    expect(explain({ inDns: ["192.0.2.7"], connected: ["192.0.2.7"] })).to.not.include("EDITOR");
  });

  it("reports that there is no network route to the server", () => {
    const route = { text: "Network is unreachable", exists: false };
    expect(explain({ route })).to.include("no route to 192.0.2.7");
  });

  it("suspects the MTU only if the connection stalls after the greeting", () => {
    expect(explain({ stage: "stalled" })).to.include("ip link set eth0 mtu");
    for (const stage of ["silent", "mute", "refused"] as const)
      expect(explain({ stage })).to.not.match(/mtu/i);
    expect(explain({ stage: "refused" })).to.match(/^refused; .* → start it$/);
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
      await checkStore(round, currentUser(), store, text, "restart");
      return round.findings.map((one) => `${one.code} ${one.text} → ${one.command}`);
    } finally {
      await rm(store, { recursive: true });
    }
  }

  it("distinguishes the cluster's store from an empty, an incomplete and a foreign one", async () => {
    expect(await look([...keptStreams, "THSM_DEAL/obs/node-n1"])).to.deep.equal([]);
    expect((await look([])).join()).to.match(/^STREAM_MISSING .* has none of .* → findmnt /);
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
      reportWarnings(round, { findings: [{ code: "stream-missing", text: "", streams: missing }] });
      reportHalted(round, "n1", "THSM_REQ no longer exists");
      const [finding, ...more] = round.findings;
      expect(more).to.deep.equal([]);
      expect(finding?.text).to.match(/^streams are missing.*mount or put back the original store/);
      expect(finding?.command).to.not.include("provision");
    }
  });
});

describe("thsm doctor's advice for another machine", () => {
  it("says to run the command on the host of a NATS server, instead of using the server's name as a host name", () => {
    const round = new DoctorRun();
    reportWarnings(round, { findings: [{ code: "machine-fault", text: "", machine: "nats-n3" }] });
    expect(round.findings[0]?.command).to.include("# on the host of nats-n3");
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
