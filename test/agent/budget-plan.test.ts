import { expect } from "chai";
import {
  goodStanding,
  isSpare,
  judge,
  maxConnections,
  type Listed,
  type Standing,
} from "../../src/agent/budget-plan.js";

/** Bob's standing on a server that is read once a second. */
class Server {
  standing: Standing = goodStanding;
  maySuspend = true;
  nowMs = 0;
  #before = new Map<number, Listed>();
  #cids = 0;

  get isSuspended(): boolean {
    return this.nowMs < this.standing.untilMs;
  }

  get reported(): string | undefined {
    return this.standing.reported?.excess;
  }

  connections(count: number, fields: Partial<Listed> = {}): Listed[] {
    return Array.from({ length: count }, () => ({
      cid: ++this.#cids,
      authorized_user: "bob",
      ...fields,
    }));
  }

  /** Without a list, the server does not respond. */
  read(list?: readonly Listed[], seconds = 1): this {
    this.nowMs += seconds * 1000;
    const now = list && new Map(list.map((one) => [one.cid, one]));
    const member = { login: "bob", maySuspend: this.maySuspend };
    const readings = now && { before: this.#before, now, seconds };
    this.standing = judge(this.standing, member, readings, this.nowMs);
    this.#before = now ?? this.#before;
    return this;
  }
}

describe("the budget of a login", () => {
  let server: Server;
  const tooMany = (): Listed[] => server.connections(maxConnections + 1);
  beforeEach(() => (server = new Server()));

  describe("for connections", () => {
    it("allows half of the server's, whatever other logins hold", () => {
      const others = server.connections(200, { authorized_user: "alice" });
      const list = [...server.connections(maxConnections), ...others];
      expect(server.read(list).read(list)).to.include({ isSuspended: false, reported: undefined });
    });

    it("suspends at the first reading with more", () => {
      expect(server.read(tooMany())).to.include({ isSuspended: true, reported: "connections" });
    });

    it("reports frequent logins, and does not suspend for them", () => {
      const closed = (): Listed[] => server.connections(30, { reason: "Client Closed" });
      expect(server.read(closed()).reported).to.equal(undefined);
      expect(server.read(closed())).to.include({ isSuspended: false, reported: "logins" });
      expect(server.read([], 30).reported).to.equal(undefined);
    });

    it("counts a closed connection once", () => {
      const closed = server.connections(64, { reason: "Client Closed" });
      expect(server.read(closed).read(closed).read(closed).reported).to.equal(undefined);
    });

    it("ignores connections on which another member has claimed the login", () => {
      for (const reason of ["Authentication Failure", "Protocol Violation", "Write Error"]) {
        server.read(server.connections(64, { reason })).read(server.connections(64, { reason }));
        expect(server.reported, reason).to.equal(undefined);
      }
    });
  });

  describe("a suspension", () => {
    it("ends after a minute, also if the server does not respond", () => {
      server.read(tooMany()).read([], 59);
      expect(server).to.include({ isSuspended: true, reported: "connections" });
      expect(server.read(undefined)).to.include({ isSuspended: false, reported: undefined });
    });

    it("doubles up to 16 minutes, and starts again after as long a pause", () => {
      const minutes = (pauseS: number): number =>
        server.read(tooMany(), server.standing.periodMs / 1000 + pauseS).standing.periodMs / 60_000;
      expect([1, 1, 1, 1, 1, 1, 960].map(minutes)).to.deep.equal([1, 2, 4, 8, 16, 16, 1]);
    });

    it("does not grow while the server has yet to load it", () => {
      const list = tooMany();
      expect(server.read(list).read(list).standing.untilMs).to.equal(61_000);
    });

    it("ends as soon as it is not allowed, and the excess stays reported", () => {
      server.read(tooMany()).maySuspend = false;
      expect(server.read(tooMany())).to.include({ isSuspended: false, reported: "connections" });
      server.maySuspend = true;
      expect(server.read([]).isSuspended).to.equal(false);
    });
  });

  describe("a node is spare", () => {
    const key = (threshold: number, ...parties: string[]) => ({
      keyId: `${threshold} of ${parties.length}`,
      dealing: { threshold, parties },
    });
    const usual = key(2, "n1", "n2", "n3");

    it("if the other holders reach every threshold", () => {
      expect(isSpare("n1", [usual, key(2, "n2", "n3")], () => true)).to.equal(true);
    });

    it("unless one key needs all its holders", () => {
      expect(isSpare("n1", [usual, key(3, "n1", "n2", "n3")], () => true)).to.equal(false);
    });

    it("unless another holder cannot sign", () => {
      expect(isSpare("n1", [usual], (holder) => holder !== "n2")).to.equal(false);
      expect(isSpare("n4", [usual], (holder) => holder !== "n2")).to.equal(true);
    });
  });
});
