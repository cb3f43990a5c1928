/** @module How `thsm status` and the dashboard read during a fault. */
import { expect } from "chai";
import { formatStatus } from "../../src/cli/status/text.js";
import type { ClusterStatus, StatusFinding, ZoneStatus } from "../../src/health/index.js";
import { renderDashboard } from "../../src/health/views/dashboard/page.js";
import { hostsOf } from "../../src/health/cluster/hosts.js";
import { placeOf, problemsOf } from "../../src/health/cluster/problems.js";
import { judge } from "../../src/health/cluster/judge.js";
import { viewOf, zoneOf } from "./view-fixture.js";
import { nowMs, pairedZones, statusWith, zone } from "./status-fixture.js";

const h2 = ["n2", "nats-2"];

function pageOf(status: ClusterStatus): string {
  const { standing, findings } = status;
  return renderDashboard({ status, standing, findings, timeMs: nowMs, freshMs: 1, samples: [] });
}

function rowsOf(status: ClusterStatus, id = "machines"): string[] {
  const [section = ""] = new RegExp(`id="${id}".*?</section>`, "s").exec(pageOf(status)) ?? [];
  const rows = section.split("<tr>").slice(2);
  return rows.map((row) => row.replaceAll(/(<[^>]*>|\s)+/g, " ").trim());
}

/** One line for each cause. */
function causesOf(status: ClusterStatus): string[] {
  return problemsOf(status.findings, status).flatMap((group) =>
    group.problems.map(
      ({ codes, isUrgent }) => `${placeOf(group)}${isUrgent ? "!" : ""} ${codes.join(" ")}`,
    ),
  );
}

function downOf(status: ClusterStatus): unknown[] {
  return hostsOf(status).flatMap(({ name, isDown }) => (isDown ? name : []));
}

describe("the warnings of thsm status and the dashboard", () => {
  it("include an installed name server's overdue report", () => {
    const report = { ns: { zones: [zoneOf("a.example")] } };
    expect(pageOf(judge(viewOf({ report })))).to.include('class="verdict good"');
    const page = pageOf(judge(viewOf({ report, overdue: ["ns"] })));
    expect(page).not.to.include('class="verdict good"');
    expect(page).to.match(/id="warnings".*ns1\.example\.net.*report-missing/s);
  });

  it("page for a new cluster that has too few nodes for a key", () => {
    const status = judge(viewOf({ records: [], down: ["n2", "n3", "n4"] }));
    expect(status.findings.map(({ code }) => code)).to.include("no-signing");
    expect(formatStatus(status, false)).to.match(/^NO SIGNING/);
    expect(pageOf(status)).to.include("<strong>No signing</strong>");
  });

  it("group a dead machine's faults under one cause, and show no live metrics for that machine", () => {
    const status = statusWith({ down: h2, overdue: h2 });
    expect(status.findings).to.have.length(5);
    const text = formatStatus(status, false);
    expect(text.match(/^WARNING .*/gm)).to.deep.equal([
      "WARNING h2.example.net is down or unreachable, with node n2 and NATS server nats-2. Its last report was 9 minutes ago",
    ]);
    expect(text).to.match(/^ +- NATS server h2.example.net:4222 is unreachable: no response$/m);
    expect(pageOf(status)).to.include("<strong>Signing works, 1 warning</strong>");
    expect(rowsOf(status))
      .to.have.length(6)
      .and.include.members([
        "h1.example.net up 20 s ago 0.5.0 ✓ node n1 ✓ NATS server nats-1",
        "h2.example.net down 9 min ago 0.5.0 ✕ node n2 down ✕ NATS server nats-2 down",
      ]);
    expect(rowsOf(status, "nodes").slice(0, 2)).to.deep.equal([
      "n1 2 hours abcdef 2 0 12 2 ms 31 ms 0 yes",
      "n2 no heartbeat",
    ]);
  });

  for (const [code, cause, effect] of [
    ["machine-fault", "DISK_READ_ONLY", "node-files"],
    ["machine-fault", "CERTIFICATE_WRONG", "report-missing"],
    ["unit-fault", "SETTING_WRONG", "node-away"],
  ] as const) {
    it(`list ${effect} as a consequence of ${cause}, but only if both are on the same host`, () => {
      const findings = [
        { code: effect, machine: "n2", text: "effect" },
        { code, cause, machine: "n2", text: "cause" },
        { code: effect, machine: "n3", text: "other" },
      ];
      const text = formatStatus(statusWith({ findings }), false);
      expect(text.match(/^WARNING .*/gm)).to.have.members(["WARNING cause", "WARNING other"]);
      expect(text).to.match(/^WARNING cause\n +- effect$/m);
    });
  }

  it("report a host as down only if none of its services responds", () => {
    const stopped = { code: "node-away", machine: "n2", text: "n2 is not running" } as const;
    expect(downOf(statusWith({ down: h2 }))).to.deep.equal(["h2.example.net"]);
    expect(downOf(statusWith({ down: ["n4"], overdue: ["n4"] }))).to.deep.equal(["h4.example.net"]);
    expect(downOf(statusWith({ down: ["n4"] }))).to.deep.equal([]);
    expect(downOf(statusWith({ down: ["n2"], overdue: h2 }))).to.deep.equal([]);
    expect(downOf(statusWith({ down: h2, overdue: h2, host: "laptop" }))).to.deep.equal([]);
    const status = statusWith({ down: h2, findings: [stopped] });
    expect(downOf(status)).to.deep.equal([]);
    expect(formatStatus(status, false)).to.match(
      /^WARNING n2 is not running\n +- node n2 is down/m,
    );
  });

  it("name the host of a dead NATS server even on a client, which knows only the server's address", () => {
    const status = statusWith({ down: h2, overdue: h2 });
    const servers = { ...status.standing.servers, away: ["h2.example.net:4222"] };
    const agents = ["nats-1", "nats-3"].map((server) => ({ server, software: "0.5.0" }));
    const seen = { ...status, standing: { ...status.standing, servers }, agents };
    expect(causesOf(seen)).to.deep.equal(["h2.example.net server-away node-away report-missing"]);
  });

  it("show overdue reports from a NATS server and a node on the same host as one warning", () => {
    const status = statusWith({ overdue: ["n3", "nats-3"] });
    expect(causesOf(status)).to.deep.equal(["h3.example.net report-missing"]);
    expect(rowsOf(status)[3]).to.match(
      /^h3\S+ 1 warning .*node n3 report overdue.*nats-3 report overdue/,
    );
  });

  it("group a name server's missing report with its unchecked zones, and merge the warnings of several leaderless streams", () => {
    const findings: StatusFinding[] = [
      { code: "zone-unchecked", machine: "ns", cause: "no-report", text: "unchecked" },
      { code: "stream-leaderless", text: "THSM_REQ" },
      { code: "stream-leaderless", text: "THSM_KEY" },
    ];
    expect(causesOf(statusWith({ overdue: ["ns"], findings }))).to.deep.equal([
      "ns1.example.net! report-missing zone-unchecked",
      "cluster! stream-leaderless",
    ]);
  });

  it("list urgent faults first, and omit a Knot fault that only repeats why a zone is failing", () => {
    const findings = [
      { code: "of-a-later-release", machine: "n1", text: "new" },
      { code: "knot-fault", machine: "ns", cause: "KNOT_ZONE", zones: ["a"], text: "twice" },
      { code: "knot-fault", machine: "ns", cause: "KNOT_ZONE", text: "the key database is gone" },
      { code: "zone-failing", machine: "ns", text: "zone fails" },
    ] as StatusFinding[];
    const status = statusWith({
      findings,
      zones: [zone("a", { state: "failing", text: "has expired" })],
    });
    expect(formatStatus(status, true))
      .to.include(
        "host ns1.example.net:\n  URGENT  the key database is gone\n  URGENT  zone fails\nhost h1.example.net:\n  warning new\n",
      )
      .and.not.include("twice");
    expect(causesOf(statusWith({ down: ["n4"] }))).to.deep.equal(["h4.example.net node-away"]);
    expect(causesOf(statusWith({ down: ["n3", "n4"] }))).to.include("h4.example.net! node-away");
  });

  it("highlight a tile when no further failure can be tolerated", () => {
    const tones = [[], ["n4"], ["n3", "n4"]].map(
      (down) => /class="(\w*)"><dt>Nodes/.exec(pageOf(statusWith({ down })))?.[1],
    );
    expect(tones).to.deep.equal(["", "warn", "bad"]);
  });

  it("show the latency, or why there is none", () => {
    const status = statusWith();
    const nodes = status.nodes.map(({ node, alive }) => ({ node, alive }));
    expect(pageOf(status)).to.include("Latency</dt><dd>33 ms");
    expect(pageOf({ ...status, nodes })).to.include("operators see it only in clients");
    expect(pageOf({ ...status, nodes, role: "auditor" })).to.include("no recent answer");
  });

  it("escape all names and texts", () => {
    const evil = '"><img>\u001B[2J';
    const status = {
      ...statusWith({
        host: evil,
        zones: [zone(evil, { state: "pending", machine: evil, text: evil, keys: [evil] })],
        findings: [1, 2, 3].map((i) => ({ code: "unit-fault", machine: "ns", text: evil + i })),
      }),
      cluster: evil,
    };
    expect(pageOf(status)).to.include("&lt;img&gt;").and.not.include("<img");
    for (const isTerminal of [true, false])
      expect(formatStatus(status, isTerminal)).to.include("[2J").and.not.include("\u001B");
  });
});

describe("the DNS zones in thsm status and on the dashboard", () => {
  const many = (length: number, more: Partial<ZoneStatus> = {}): ZoneStatus[] =>
    Array.from({ length }, (_, i) => zone(`${more.state ?? "valid"}${i}`, more));
  const failing = { state: "failing", cause: "bogus" } as const;
  /** The terminal's rows, with a bar between the cells. */
  function shown(...zones: ZoneStatus[]): string[] {
    const [, table = ""] = formatStatus(statusWith({ zones }), false).split("\n\n");
    return table.replaceAll(/ {2,}/g, "|").split("\n").slice(1);
  }

  it("are shown above the warnings", () => {
    const status = statusWith({ down: ["n4"] });
    expect(shown(zone("example.org"))).to.deep.equal([
      "example.org|valid|ns|not watched|not watched|in 12 days",
    ]);
    expect(
      pageOf(status)
        .match(/(?<=<section id=")\w+/g)
        ?.slice(1, 4),
    ).to.deep.equal(["zones", "warnings", "keys"]);
  });

  it("have one row each on the dashboard, whose headline agrees with the zones' states", () => {
    const healthy = statusWith({ zones: pairedZones() });
    const dead = statusWith({
      zones: pairedZones({ state: "unknown", cause: "no-report", servers: [] }),
    });
    expect(pageOf(healthy)).to.include("Signing works").and.include("6 of 6");
    expect(pageOf(dead)).to.include("0 of 6").and.not.include("Signing works");
    expect(rowsOf(dead, "zones")).to.have.length(6);
    for (const row of rowsOf(dead, "zones"))
      expect(row).to.include(
        "not checked no-report ✕ ns active, no report ✓ ns2 standby ✓ 198.51.100.1 ✓ 198.51.100.2 ✓ 203.0.113.1",
      );
  });

  it("call a dead signer formerly active once the other one reports that it has taken over", () => {
    const dead = zone("a", {
      role: "active",
      state: "unknown",
      cause: "no-report",
      checked: "2000-01-01T00:00:00.000Z",
    });
    const beside = (role: "active" | "standby"): string =>
      shown(dead, zone("a", { machine: "ns2", role }))[0]!;
    expect(beside("active")).to.include("formerly active");
    expect(beside("standby")).to.include("active").and.not.include("formerly");
  });

  it("are summarised if there are many, and only the first faulty zones are listed", () => {
    expect(shown(...many(20)).slice(10)).to.deep.equal(["10 further zones: 10 valid"]);
    const rows = shown(...many(1993), ...many(12, failing));
    expect(rows.filter((row) => row.includes("|failing (bogus)|"))).to.have.lengthOf(10);
    expect(rows.slice(10)).to.deep.equal(["1,995 further zones: 2 failing, 1,993 valid"]);
  });

  it("have one row for all name servers, which names the one with the fault", () => {
    const second = { machine: "ns2" };
    const rows = shown(
      zone("a"),
      zone("a", second),
      zone("b"),
      zone("b", { ...second, ...failing }),
    );
    expect(rows.map((row) => row.split("|", 3).join("|"))).to.deep.equal([
      "b|failing (bogus)|ns, ns2 (failing)",
      "a|valid|ns, ns2",
    ]);
  });
});
