/** @module The step that the first line of `thsm status` names. */
import { expect } from "chai";
import { firstLine, nextStep } from "../../src/diagnosis/cluster/next-step.js";
import { withDeadSigners } from "../../src/diagnosis/cluster/zone-signers.js";
import { findingsOfZones } from "../../src/diagnosis/cluster/zones.js";
import { faults, warningCodes } from "../../src/diagnosis/faults.js";
import type { StatusFinding } from "../../src/diagnosis/index.js";
import { pairedZones, statusWith, type Faults } from "../reports/status-fixture.js";

const finding = (code: string, more: Partial<StatusFinding> = {}): StatusFinding =>
  ({ code, text: code, ...more }) as StatusFinding;
const silent = finding("daemon-away", { machine: "ns", cause: "silent" });
const bogus = finding("zone-failing", { machine: "ns", cause: "bogus", zones: ["a.example"] });

const unreported = pairedZones({ state: "unknown", cause: "no-report" });
const orphans = withDeadSigners(unreported, () => false);
const deadSigner: Faults = {
  overdue: ["ns"],
  zones: orphans,
  findings: [silent, ...findingsOfZones(orphans).findings],
};

const cases: [string, Faults, string | undefined][] = [
  ["nothing without a warning", {}, undefined],
  [
    "the takeover, and not the dead host, when the active signer has died",
    deadSigner,
    "no signer is active, so updates have stopped: run thsm knot takeover on the host of ns2",
  ],
  [
    "the takeover before a finding that has been open for days",
    {
      ...deadSigner,
      findings: [...deadSigner.findings!, finding("ksk-finding", { machine: "aud" })],
    },
    "no signer is active, so updates have stopped: run thsm knot takeover on the host of ns2",
  ],
  [
    "no takeover on a standby that is silent too",
    {
      ...deadSigner,
      overdue: [],
      findings: [...deadSigner.findings!, { ...silent, machine: "ns2" }],
    },
    "a name server's daemon does not answer (ns, ns2): start ns1.example.net, the host of ns2 if they are down, or else run thsm doctor there",
  ],
  [
    "no takeover on a machine's own word",
    { findings: [finding("pin-locked", { machine: "n2", cause: "no-active" })] },
    "a name server's PIN is locked (n2): run thsm doctor on h2.example.net",
  ],
  [
    "the nodes first, because no takeover works without them",
    { ...deadSigner, down: ["n3", "n4"] },
    "a node is down or unreachable (n3, n4): start h3.example.net, h4.example.net if they are down, or else run thsm doctor there",
  ],
  [
    "no command for a host that is known to be dead",
    { down: ["n2", "nats-2"], overdue: ["n2", "nats-2"] },
    "a machine is down or unreachable (node n2, NATS server nats-2): start h2.example.net, or restore the network there",
  ],
  [
    "a silent daemon's host as possibly down",
    { findings: [silent] },
    "a name server's daemon does not answer (ns): start ns1.example.net if it is down, or else run thsm doctor there",
  ],
  [
    "the cause that a living host has reported",
    {
      down: ["n4"],
      findings: [finding("unit-fault", { machine: "n4", cause: "SETTING_WRONG" })],
    },
    "a systemd unit has failed, is disabled or cannot start, or a timer no longer runs its job (n4): run thsm doctor on h4.example.net",
  ],
  [
    "a failing zone before a spare node that is down, and before the archive",
    { down: ["n4"], findings: [finding("archive-overdue"), bogus] },
    "a zone does not validate (a.example): run thsm doctor on ns1.example.net",
  ],
  [
    "a fault of the cluster before that of a zone",
    { findings: [bogus, finding("stream-full", { streams: ["THSM_REQ"] })] },
    "a stream is full (THSM_REQ): run thsm audit archive --now (on each archiving auditor; or on each NATS server: thsm agent set --storage SIZE)",
  ],
  [
    "a machine that is away before other tickets",
    { overdue: ["n1"], findings: [finding("no-backup")] },
    "a machine has not reported for two minutes, so status has dropped its findings (n1): start h1.example.net if it is down, or else run thsm doctor there",
  ],
  [
    "the doctor's own words for another finding of a host",
    { findings: [finding("machine-fault", { machine: "aud", cause: "FILE_MISSING" })] },
    "a file that a configuration names does not exist (aud): run thsm doctor on admin.example.net",
  ],
];

describe("the first line of thsm status", () => {
  for (const [what, planted, expected] of cases)
    it(`names ${what}`, () => expect(nextStep(statusWith(planted))).to.equal(expected));

  it("has a command and a host for every warning that pages", () => {
    for (const code of warningCodes.filter((one) => faults[one].urgency === "page")) {
      const isOfHost = faults[code].onHost !== undefined || code.startsWith("zone-");
      const findings = [finding(code, isOfHost ? { machine: "ns" } : {})];
      expect(nextStep(statusWith({ findings })), code).to.match(
        /run (thsm|systemctl) .*(on|there)/,
      );
    }
  });

  it("keeps its documented start, and puts the step before the figures in an outage", () => {
    const line = (signing: "works" | "fails"): string =>
      firstLine({ signing, summary: "VERDICT; nodes; servers", next: "step" });
    expect(line("works")).to.equal("VERDICT; nodes; servers; NEXT: step");
    expect(line("fails")).to.equal("VERDICT; NEXT: step; nodes; servers");
  });

  it("advises no takeover while the active signer's daemon is heard, or its report is current", () => {
    const causes = (zones: typeof orphans): unknown[] => zones.map(({ cause }) => cause);
    expect(causes(orphans)).to.include("no-active");
    expect(causes(withDeadSigners(unreported, () => true))).to.not.include("no-active");
    expect(causes(withDeadSigners(pairedZones(), () => false))).to.not.include("no-active");
  });

  it("advises the takeover although a client of another token calls itself active", () => {
    const all = [
      ...unreported,
      ...pairedZones({ machine: "web" }).filter(({ role }) => role === "active"),
    ];
    const zones = withDeadSigners(
      all,
      () => false,
      (one) => one !== "web",
    );
    expect(zones[0]).to.include({ machine: "ns2", cause: "no-active" });
  });
});
