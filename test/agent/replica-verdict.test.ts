import { expect } from "chai";
import {
  judge,
  type Observation,
  type Peer,
  type ReplicaAssessment,
} from "../../src/agent/replica/verdict.js";

describe("the agent's damage assessment of its NATS server's replica of THSM_KEY", () => {
  const [intact, damaged, unchecked] = [{ copy: "9 a" }, { damage: "a gap" }, {}];
  const seen = (summary: string, peers: Peer[], fault?: string, isCurrent = true): Observation => ({
    copy: { last: parseInt(summary), summary, fault },
    peers,
    led: { last: 0, isCurrent, areOthersUp: true },
    isOnlyServer: false,
  });
  const gap = (...peers: Peer[]) => seen("9 b", peers, "a gap");
  const alone = { last: 9, isCurrent: true, areOthersUp: false };
  const sound: ReplicaAssessment = {};
  let nowMs = 0;
  const lasting = (one: Observation, before = sound) =>
    [1, 2, 3].reduce((verdict) => judge(verdict, one, (nowMs += 60_000)), before);
  const outcome = ({ damage, isolated }: ReplicaAssessment) =>
    isolated ? "isolated" : damage ? "reported" : "sound";

  for (const [what, one, expected] of [
    ["equal copies", seen("9 a", [intact, intact]), "sound"],
    ["a copy that lags", seen("3 c", [intact, intact], undefined, false), "sound"],
    ["a copy that is ahead", seen("12 c", [intact, intact]), "sound"],
    ["a short copy that NATS calls current", seen("3 c", [intact, intact]), "isolated"],
    ["a copy that only one peer exceeds", seen("9 a", [intact, { copy: "12 c" }]), "sound"],
    ["a lost end on a single server", { ...seen("3 c", []), led: alone }, "reported"],
    ["a gap while another server is down", { ...gap(intact), led: alone }, "reported"],
    ["a copy that is outvoted", seen("9 b", [intact, intact]), "isolated"],
    ["a copy with which one peer agrees", seen("9 a", [intact, { copy: "9 b" }]), "sound"],
    [
      "two equal copies that only the leader exceeds",
      {
        ...seen("9 a", [intact, { copy: "12 c" }]),
        led: { ...alone, last: 12, areOthersUp: true },
      },
      "reported",
    ],
    ["a gap", gap(intact), "isolated"],
    ["a gap in two copies", gap(intact, damaged), "reported"],
    ["a gap beside unchecked copies", gap(unchecked, unchecked), "reported"],
    ["a gap on a single server", gap(), "reported"],
  ] as const) {
    it(`is "${expected}" for ${what}`, () => expect(outcome(lasting(one))).to.equal(expected));
  }

  it("isolates the server for damage to another stream, but never beside a second server that is damaged or down", () => {
    const other = (...peers: Peer[]) => ({ ...seen("9 a", peers), isOtherDamaged: true });
    const isolated = lasting(other(intact, intact));
    expect(isolated).to.include({ isolated: "9 a" }).and.not.have.property("damage");
    const grown = { ...seen("12 c", [intact, intact]), isOtherDamaged: true };
    expect(judge(isolated, grown, nowMs).isolated).to.equal("9 a");
    expect(lasting(other(intact, damaged)).isolated).to.equal(undefined);
    expect(lasting({ ...other(intact), led: alone }).isolated).to.equal(undefined);
  });

  it("mistakes neither a write in progress nor a slow catch-up for damage", () => {
    let [writing, copying] = [sound, sound];
    for (let last = 1; last < 9; last++) {
      writing = judge(writing, seen("9 a", [intact], `torn at ${last}`), last * 60_000);
      copying = judge(copying, seen(`${last} c`, [intact, intact]), last * 60_000);
      expect([writing, copying].map(outcome)).to.deep.equal(["sound", "sound"]);
    }
  });

  it("reports the damage, but does not isolate the server, if a second server finds its own replica damaged at the same time", () => {
    // A peer with an unconfirmed fault reports nothing.
    const unaware = gap(intact, unchecked);
    const confirmed = judge(judge(sound, unaware, 1), unaware, 60_000);
    expect(outcome(confirmed)).to.equal("reported");
    expect(outcome(judge(confirmed, gap(intact, damaged), 70_000))).to.equal("reported");
  });

  it("treats a replica that failed a comparison as damaged until another server's replica agrees with it", () => {
    const outvoted = lasting(seen("9 b", [intact, intact]));
    const next = (one: Observation) => outcome(lasting(one, outvoted));
    const needed = lasting({ ...seen("9 b", [intact]), led: undefined }, outvoted);
    expect(outcome(needed)).to.equal("reported");
    const later = (one: Observation) => outcome(lasting(one, needed));
    expect(next(seen("9 b", [intact]))).to.equal("isolated");
    expect(later(seen("10 d", [{ copy: "10 c" }]))).to.equal("reported");
    expect(later(seen("9 b", []))).to.equal("reported");
    expect(later(seen("9 a", [intact]))).to.equal("sound");
    const equal = { ...intact, ...damaged };
    expect(later(seen("9 a", [equal]))).to.equal("reported");
    expect(later(seen("9 a", [equal, equal]))).to.equal("sound");
    expect(next(seen("10 d", [{ copy: "10 c" }]))).to.equal("reported");
    expect(later(seen("9 a", [unchecked, unchecked]))).to.equal("sound");
    expect(later({ ...seen("9 a", []), isOnlyServer: true })).to.equal("sound");
  });

  it("ends a damaged server's isolation only when its replica is replaced, or the other servers have no leader", () => {
    const next = (one: Observation) => outcome(lasting(one, lasting(gap(intact))));
    expect(next(gap())).to.equal("isolated");
    expect(next(seen("9 b", []))).to.equal("isolated");
    expect(next(seen("0 0", [intact, intact], undefined, false))).to.equal("reported");
    expect(next(seen("9 a", [intact, intact]))).to.equal("sound");
    expect(next({ ...gap(intact), led: undefined })).to.equal("reported");
  });
});
