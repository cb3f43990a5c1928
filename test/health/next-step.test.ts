/** @module The step that the first line of `thsm status` names. */
import { DiscardPolicy } from "@nats-io/jetstream";
import { expect } from "chai";
import { judge } from "../../src/health/cluster/judge.js";
import { firstLine, nextStep } from "../../src/health/cluster/next-step.js";
import { faults, warningCodes } from "../../src/health/faults.js";
import { clusterOf, keyOf, viewOf, zoneOf, type Planted } from "./view-fixture.js";

/** The fixture's host names end with this. */
const domain = ".example.net";

const said = (name: string, code: string, cause: string): Planted => ({
  report: { [name]: { findings: [{ code, cause, text: "" }] } },
});
const zone = (cause: string): Planted => ({
  report: { ns: { zones: [zoneOf("a.example", { cause })] } },
});
const signer = (role: string) => ({ zones: [zoneOf("a.example", { role })] });
const silent = (...names: string[]): Planted => ({
  silences: new Map(names.map((name) => [name, 9000])),
});
const pair = { ns: signer("active"), ns2: signer("standby") };
const deadSigner = { overdue: ["ns"], report: pair, ...silent("ns") };
const takeover = "no signer is active, so updates have stopped: run thsm knot takeover on ns2";
const ksk = said("aud", "ksk-finding", "KSK_FINDING");
const unarchived = { archives: [{ auditor: "aud", sinceMs: 0 }] };
const full = (stream: string): Planted => ({ stream: { [stream]: { figures: { bytes: 1e6 } } } });
const noArchive = { cluster: clusterOf({ roster: { quorum: 3, archiving: [] } }), archives: [] };
const evicted = {
  stream: {
    THSM_REQ: { figures: { bytes: 1e6, first_seq: 5 }, config: { discard: DiscardPolicy.Old } },
  },
};
const lacking = (cause: string): Planted => {
  const report = { unusable: [{ key: keyOf().keyId, cause }] };
  return { nodeReport: { n1: report, n2: report } };
};

/** The first of each row is the warning that pages, if there is one. */
const cases: [code: string, what: string, planted: Planted, step: string | undefined][] = [
  ["", "nothing without a warning", {}, undefined],
  [
    "zone-expiring",
    "the takeover, and not the dead host, when the active signer has died",
    deadSigner,
    takeover,
  ],
  [
    "",
    "the takeover before a finding that has been open for days",
    { ...deadSigner, report: { ...pair, ...ksk.report } },
    takeover,
  ],
  [
    "",
    "the takeover although a client of another token calls itself active",
    { ...deadSigner, report: { ...pair, web: signer("active") } },
    takeover,
  ],
  [
    "",
    "no takeover on a standby that is silent too",
    { ...deadSigner, ...silent("ns", "ns2") },
    "a name server's daemon does not answer (ns, ns2): start ns1, ns2 if they are down, or else run thsm doctor there",
  ],
  [
    "zone-unchecked",
    "no takeover while the active signer's daemon is heard",
    { ...deadSigner, silences: new Map([["ns", 0]]) },
    "a zone has no recent check (a.example): start ns1 if it is down, or else run thsm doctor there",
  ],
  [
    "daemon-away",
    "no takeover while the active signer's report is current",
    { ...deadSigner, overdue: [] },
    "a name server's daemon does not answer (ns): start ns1 if it is down, or else run thsm doctor there",
  ],
  [
    "takeover-refused",
    "the standby that cannot take over by itself",
    said("ns2", "takeover-refused", "KNOT_ZONE"),
    "the active signer has failed, and the standby cannot take over by itself (ns2): run thsm knot status on ns2",
  ],
  [
    "pin-locked",
    "no takeover on a machine's own word",
    said("n2", "pin-locked", "no-active"),
    "a name server's PIN is locked (n2): run thsm doctor on h2",
  ],
  [
    "key-without-quorum",
    "the nodes first, because no takeover works without them",
    { ...deadSigner, down: ["n3", "n4"] },
    "a node is down or unreachable (n3, n4): start h3, h4 if they are down, or else run thsm doctor there",
  ],
  [
    "",
    "no command for a host that is known to be dead",
    { down: ["n2", "nats-2"], overdue: ["n2", "nats-2"] },
    "a machine is down or unreachable (node n2, NATS server nats-2): start h2, or restore the network there",
  ],
  [
    "",
    "the cause that a living host has reported",
    { down: ["n4"], ...said("n4", "unit-fault", "SETTING_WRONG") },
    "a systemd unit has failed, is disabled or cannot start, or a timer no longer runs its job (n4): run thsm doctor on h4",
  ],
  [
    "zone-failing",
    "a failing zone before a spare node that is down, and before the archive",
    { down: ["n4"], ...unarchived, ...zone("bogus") },
    "a zone does not validate (a.example): run thsm doctor on ns1",
  ],
  [
    "",
    "a machine that is away before other tickets",
    { overdue: ["n1"], blames: undefined },
    "a machine has not reported for two minutes (n1): start h1 if it is down, or else run thsm doctor there",
  ],
  [
    "",
    "the doctor's own words for another finding of a host",
    said("aud", "machine-fault", "FILE_MISSING"),
    "a file that a configuration names does not exist (aud): run thsm doctor on audit",
  ],
  [
    "stream-full",
    "a fault of the cluster before that of a zone",
    { ...zone("bogus"), ...full("THSM_REQ") },
    "a stream is full (THSM_REQ): run thsm audit archive --now on audit",
  ],
  [
    "stream-full",
    "more storage for THSM_KEY, which no archive trims",
    full("THSM_KEY"),
    "a stream is full (THSM_KEY): run thsm agent set --key-storage SIZE on h1, h2, h3",
  ],
  [
    "stream-full",
    "more storage if nobody archives",
    { ...full("THSM_REQ"), ...noArchive },
    "a stream is full (THSM_REQ): run thsm agent set --storage SIZE on h1, h2, h3",
  ],
  [
    "stream-missing",
    "only the servers that answer",
    { down: ["nats-2"], stream: { THSM_REQ: { state: "missing" } } },
    "a stream does not exist (THSM_REQ): run thsm doctor on h1, h3",
  ],
  [
    "stream-leaderless",
    "the servers for a stream without a leader",
    { stream: { THSM_REQ: { state: "leaderless" } } },
    "a stream has no leader (THSM_REQ): run thsm doctor on h1, h2, h3",
  ],
  [
    "no-signing",
    "the ticket that stops signing, before a failing zone",
    { ...zone("bogus"), isLimited: true },
    "NATS denies a member a subject that it needs: run thsm doctor on h1, h2, h3",
  ],
  [
    "no-signing",
    "the servers if the outage has no known cause",
    { tracker: undefined, records: [] },
    "keys cannot sign, or status cannot confirm that they can: run thsm doctor on h1, h2, h3",
  ],
  [
    "key-needs-restore",
    "the nodes that lack their shares",
    lacking("damaged"),
    "a node cannot use its share of a key (n1, n2): run thsm doctor on h1, h2",
  ],
  [
    "login-impossible",
    "the name server on which nobody can log in",
    said("ns", "login-impossible", "DAEMON"),
    "the daemon cannot count PIN attempts, so nobody can log in (ns): run thsm doctor on ns1",
  ],
  [
    "ksk-finding",
    "the accounting's own command",
    ksk,
    "the accounting for KSKs has an open finding (aud): run thsm audit ksk on audit",
  ],
  [
    "ksk-finding",
    "the finding of a dead auditor, whose host must start first",
    { ...ksk, overdue: ["aud"] },
    "the accounting for KSKs has an open finding (aud): start audit if it is down, and run thsm audit ksk there",
  ],
  [
    "ksk-unchecked",
    "the auditor whose accounting has stopped",
    said("aud", "ksk-unchecked", "KSK_FINDING"),
    "the accounting for KSKs has checked no request for five minutes (aud): run thsm doctor on audit",
  ],
  [
    "zone-check-fails",
    "the servers if no agent passes reports on",
    { isAnswered: false, hadZones: true },
    "a name server could check no zone, or no agent passes its report on: run thsm doctor on h1, h2, h3",
  ],
  [
    "archive-overdue",
    "the auditor that does not archive",
    unarchived,
    "an archiving auditor has no recent receipt: run thsm audit archive on audit",
  ],
  [
    "archive-overdue",
    "the start of such an auditor if it is silent",
    { ...unarchived, overdue: ["aud"] },
    "an archiving auditor has no recent receipt: start audit if it is down, and run thsm audit archive there",
  ],
  [
    "archive-behind",
    "the auditor that is behind",
    { stream: { THSM_REQ: { figures: { bytes: 6e5 } } } },
    "unarchived entries take half of a stream (THSM_REQ): run thsm audit archive --now on audit",
  ],
  [
    "entries-lost",
    "the auditor after an eviction",
    evicted,
    "a stream has evicted entries that no archive has (THSM_REQ): run thsm audit archive --now on audit",
  ],
  [
    "entries-lost",
    "the servers after an eviction without an auditor",
    { ...evicted, ...noArchive },
    "a stream has evicted entries that no archive has (THSM_REQ): run thsm agent set --storage SIZE on h1, h2, h3",
  ],
];

describe("the first line of thsm status", () => {
  for (const [code, what, planted, step] of cases)
    it(`names ${what}`, () => {
      const { standing, findings } = judge(viewOf(planted));
      expect(standing.next?.replaceAll(domain, "")).to.equal(step);
      if (code) expect(findings.map((one) => one.code)).to.include(code);
    });

  it("names the command that starts a process of a development cluster", () => {
    for (const [planted, command] of [
      [{ down: ["n2"] }, "start-node n2"],
      [{ down: ["n2", "n3"] }, "up --detach"],
      [{ down: ["nats-2"] }, "up --detach"],
      [silent("ns"), "up --detach"],
    ] satisfies [Planted, string][]) {
      const { standing } = judge(viewOf({ ...planted, developmentDir: "/tmp/my dev" }));
      expect(standing.next).to.include(`: run thsm dev ${command} --dir '/tmp/my dev'`);
    }
  });

  it("is tested above for every warning that pages", () => {
    const paging = warningCodes.filter((one) => faults[one].urgency === "page");
    expect(cases.map(([code]) => code)).to.include.members(paging);
  });

  it("is found among a warning for each of 20,000 keys", () => {
    const status = judge(viewOf());
    const findings = Array.from(
      { length: 20_000 },
      (_, i) => ({ code: "older-shares", text: `${i}` }) as const,
    );
    expect(nextStep({ ...status, findings })).to.match(
      /^a node still has a share of an earlier epoch/,
    );
  });

  it("keeps its documented start, and puts the step before the figures in an outage", () => {
    const line = (signing: "works" | "fails"): string =>
      firstLine({ signing, summary: "VERDICT; nodes; servers", next: "step" });
    expect(line("works")).to.equal("VERDICT; nodes; servers; NEXT: step");
    expect(line("fails")).to.equal("VERDICT; NEXT: step; nodes; servers");
  });
});
