import { expect } from "chai";
import { initialPlacement, planLeader, type Observation } from "../../src/agent/leader-plan.js";
import { canChooseLeader } from "../../src/streams/connection/server-versions.js";

const own = { name: "a", current: true, offline: false, active: 1e8, lag: 0 };
const other = { ...own, name: "b" };
const usual: Observation = {
  leader: "c",
  followers: [own, other],
  roundTripMs: 50,
  mayHaveDiverged: false,
  isRequestLocal: true,
};
type Change = Partial<Observation> | undefined;
const follower = (change: Partial<typeof own>): Change => ({
  followers: [own, { ...other, ...change }],
});

/** The passes in which server a asks for the leadership. */
function moves(passes: number, changeAt: (pass: number) => Change, passMs = 1000): number[] {
  let placement = initialPlacement;
  return Array.from({ length: passes }, (_, pass) => pass).filter((pass) => {
    const change = changeAt(pass);
    const seen = change && { ...usual, ...change };
    const plan = planLeader(placement, seen, { server: "a", distanceMs: 10 }, pass * passMs);
    placement = plan.placement;
    return plan.shouldMove;
  });
}

describe("the agent's placement of the NATS stream leader near the signing client", () => {
  it("moves a distant leader to the client's site after 30 stable checks in a row", () => {
    expect(moves(600, () => ({}))).to.deep.equal([30]);
  });

  const obstacles: Record<string, Change> = {
    "nothing is observed": undefined,
    "the leader is near": { roundTripMs: 9 },
    "this server is no follower": { followers: [other, { ...other, name: "d" }] },
    "a follower is missing": { followers: [own] },
    "a follower is offline": follower({ offline: true }),
    "a follower is silent": follower({ active: 4e9 }),
    "a follower has never answered": follower({ active: 0 }),
    "a follower is catching up": follower({ lag: 101 }),
    "the replicas may differ": { mayHaveDiverged: true },
  };
  for (const [name, change] of Object.entries(obstacles)) {
    it(`starts counting the stable checks before a move again if ${name}`, () => {
      expect(moves(600, () => change)).to.deep.equal([]);
      expect(moves(600, (pass) => (pass === 25 ? change : {}))).to.deep.equal([55]);
    });
  }

  it("starts counting the stable checks before a move again after a leader election", () => {
    expect(moves(600, (pass) => (pass < 25 ? { leader: "d" } : {}))).to.deep.equal([55]);
  });

  it("moves the leader only when no stream entry is in transit", () => {
    const behind = follower({ current: false, lag: 2 });
    expect(moves(600, (pass) => (pass === 40 ? {} : behind))).to.deep.equal([40]);
  });

  it("moves the leader only after 20 signing requests, however rarely they come", () => {
    const found = moves(2000, (pass) => ({ isRequestLocal: pass % 100 === 0 || undefined }));
    expect(found).to.deep.equal([1900]);
  });

  it("does not move the leader if clients at two sites sign at once or in turns", () => {
    expect(moves(5000, (pass) => ({ isRequestLocal: pass % 5 > 0 }))).to.deep.equal([]);
    expect(moves(5000, (pass) => ({ isRequestLocal: pass % 480 >= 240 }))).to.deep.equal([]);
  });

  it("follows a client that keeps signing at a new site, but not one that has just stopped", () => {
    expect(moves(1500, (pass) => ({ isRequestLocal: pass > 1000 }))).to.deep.equal([1270]);
    expect(moves(1500, (pass) => ({ isRequestLocal: pass < 30 }))).to.deep.equal([]);
  });

  it("doubles its delay between moves from 10 minutes to a day, and resets it after a quiet day", () => {
    const minutes = moves(7000, () => ({}), 60_000);
    const pauses = minutes.slice(1).map((minute, i) => minute - minutes[i]!);
    expect(pauses).to.deep.equal([10, 20, 40, 80, 160, 320, 640, 1280, 1440, 1440, 1440]);
    const found = moves(2050, (pass) => (pass > 60 && pass <= 2000 ? undefined : {}), 60_000);
    expect(found).to.deep.equal([30, 40, 60, 2030, 2040]);
  });

  it("moves the leader only with nats-server 2.11 or later", () => {
    const versions = ["", "2.9.10", "2.10.27", "2.11.0", "2.15.3-RC.1", "3.0.0"];
    expect(versions.filter(canChooseLeader)).to.deep.equal(versions.slice(3));
  });
});
