import { expect } from "chai";
import {
  goodStanding,
  isSpare,
  judge,
  maxConnections,
  type Listed,
  type Standing,
} from "../../src/agent/budget-plan.js";
import type { DealingRecord } from "../../src/keys/dealing.js";

/** Bob's standing on a server that is read once a second. */
class Server {
  standing: Standing = goodStanding;
  role = "client";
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
    const member = { login: "bob", role: this.role, maySuspend: this.maySuspend };
    const readings = now && { before: this.#before, now, seconds };
    this.standing = judge(this.standing, member, readings, this.nowMs);
    this.#before = now ?? this.#before;
    return this;
  }
}

describe("the agent's limits on each NATS login", () => {
  let server: Server;
  const tooMany = (): Listed[] => server.connections(maxConnections + 1);
  beforeEach(() => (server = new Server()));

  describe("for connections", () => {
    it("let one login use half of the server's connection limit, however many connections other logins have", () => {
      const others = server.connections(200, { authorized_user: "alice" });
      const list = [...server.connections(maxConnections), ...others];
      expect(server.read(list).read(list)).to.include({ isSuspended: false, reported: undefined });
    });

    it("suspend a login at the first measurement above its connection limit", () => {
      expect(server.read(tooMany())).to.include({ isSuspended: true, reported: "connections" });
    });

    it("report a member that logs in too often, but do not suspend its login", () => {
      const closed = (): Listed[] => server.connections(30, { reason: "Client Closed" });
      expect(server.read(closed()).reported).to.equal(undefined);
      expect(server.read(closed())).to.include({ isSuspended: false, reported: "logins" });
      expect(server.read([], 30).reported).to.equal(undefined);
    });

    it("allow thsm's own programs, and operators, to log in more often without a report", () => {
      const reported = (name: string, role: string): string | undefined => {
        server = Object.assign(new Server(), { role });
        const closed = (): Listed[] => server.connections(10, { name, reason: "Client Closed" });
        return server.read(closed()).read(closed()).reported;
      };
      expect(reported("nats", "client")).to.equal("logins");
      expect(reported("thsm bob", "client")).to.equal(undefined);
      expect(reported("nats", "operator")).to.equal(undefined);
    });

    it("count a closed connection only once", () => {
      const closed = server.connections(64, { reason: "Client Closed" });
      expect(server.read(closed).read(closed).read(closed).reported).to.equal(undefined);
    });

    it("do not count failed connections, in which another member may have claimed the login", () => {
      for (const reason of ["Authentication Failure", "Protocol Violation", "Write Error"]) {
        server.read(server.connections(64, { reason })).read(server.connections(64, { reason }));
        expect(server.reported, reason).to.equal(undefined);
      }
    });
  });

  describe("for traffic", () => {
    /** Per second, as the server counts: `in` is what the member sends. */
    type Rates = Pick<Listed, "name" | "in_msgs" | "in_bytes" | "out_msgs" | "out_bytes">;
    const sending = (count: number, size: number, replySize?: number): Rates => ({
      in_msgs: count,
      in_bytes: count * size,
      ...(replySize !== undefined && { out_msgs: count, out_bytes: count * replySize }),
    });
    const ours = (rates: Rates): Rates => ({ ...rates, name: "thsm bob" });

    /** After how many seconds of this traffic, one connection for each rate, bob is suspended. */
    function suspendedAfter(seconds: number, ...rates: Rates[]): number | undefined {
      for (let second = 1; second <= seconds; second++) {
        const list = rates.map((one, cid) => ({
          ...one,
          cid,
          authorized_user: "bob",
          in_msgs: (one.in_msgs ?? 0) * second,
          in_bytes: (one.in_bytes ?? 0) * second,
          out_msgs: (one.out_msgs ?? 0) * second,
          out_bytes: (one.out_bytes ?? 0) * second,
        }));
        if (server.read(list).isSuspended) return second;
      }
      return undefined;
    }

    const floods: Record<string, Rates[]> = {
      "empty messages": [sending(50_000, 0)],
      "acknowledged messages": [sending(30_000, 200, 35)],
      "messages that get long replies": [sending(30_000, 100, 2000)],
      "large messages": [sending(1000, 100_000, 35)],
      "many connections": Array(100).fill(sending(500, 100)),
      "a program beside the daemon": [ours(sending(10, 700, 1500)), sending(20_000, 100)],
      "our own software": [ours(sending(100_000, 100))],
    };
    for (const [what, rates] of Object.entries(floods)) {
      for (const role of ["client", "node"]) {
        it(`suspend a ${role}'s login at the second measurement that shows a flood of ${what}`, () => {
          server.role = role;
          expect(suspendedAfter(60, ...rates)).to.equal(2);
        });
      }
    }

    it("suspend a login for a slow flood once the login's burst allowance is spent", () => {
      expect(suspendedAfter(60, sending(3000, 0))).to.equal(12);
    });

    const honest: Record<string, [role: string, seconds: number, ...Rates[]]> = {
      "signing at any speed": ["client", 600, ours(sending(50_000, 760, 1500))],
      "a replay of empty entries": ["client", 600, ours(sending(50_000, 14, 127))],
      "a full outbox": ["client", 1, ours(sending(50_000, 670, 35))],
      "the same, over five seconds": ["client", 5, ours(sending(10_000, 670, 35))],
      "eight paced processes": ["client", 600, ...Array(8).fill(ours(sending(1000, 0)))],
      "the same, beside a monitoring script": [
        "client",
        600,
        sending(1, 20, 1000),
        ...Array(8).fill(ours(sending(1000, 0))),
      ],
      "a node that acknowledges another's flood": ["node", 600, ours(sending(40_000, 4, 0))],
      "an operator's recovery": ["operator", 600, sending(10_000, 2000, 35)],
    };
    for (const [what, [role, seconds, ...rates]] of Object.entries(honest)) {
      it(`do not suspend a login for ${what}`, () => {
        server.role = role;
        expect(suspendedAfter(seconds, ...rates)).to.equal(undefined);
        expect(server.standing.seen).to.equal(undefined);
      });
    }

    it("do not confuse two connections that have the same id before and after a server restart", () => {
      const connection = (start: string, out_bytes: number): Listed[] => [
        { cid: 1, authorized_user: "bob", name: "thsm bob", start, out_bytes },
      ];
      expect(server.read(connection("a", 1e8)).read(connection("b", 0)).standing.debt).to.equal(0);
    });

    it("do not suspend a login for a single measurement, however large", () => {
      const list = server.connections(1, sending(1e9, 1000));
      expect(server.read(list).read(list)).to.include({ isSuspended: false, reported: undefined });
    });

    it("do not suspend a login if a measurement misses a closing connection, which then reappears with its total traffic", () => {
      const [old, next] = server.connections(2, { name: "thsm bob" }) as [Listed, Listed];
      const closed = { ...old, in_msgs: 1e7, reason: "Read Error" };
      server.read([]).read([closed, next]).read([closed, next]);
      expect(server).to.include({ isSuspended: false, reported: undefined });
    });

    it("count the traffic of connections that were closed between two measurements", () => {
      const brief = (): Listed[] =>
        server.connections(2, { ...sending(20_000, 100), reason: "Client Closed" });
      expect(server.read(brief()).read(brief())).to.include({
        isSuspended: true,
        reported: "traffic",
      });
    });
  });

  describe("when a login is suspended: the suspension", () => {
    it("ends after a minute, also if the server does not respond", () => {
      server.read(tooMany()).read([], 59);
      expect(server).to.include({ isSuspended: true, reported: "connections" });
      expect(server.read(undefined)).to.include({ isSuspended: false, reported: undefined });
    });

    it("doubles in length with each repetition up to 16 minutes, and is reset after an equally long quiet period", () => {
      const minutes = (pauseS: number): number =>
        server.read(tooMany(), server.standing.periodMs / 1000 + pauseS).standing.periodMs / 60_000;
      expect([1, 1, 1, 1, 1, 1, 960].map(minutes)).to.deep.equal([1, 2, 4, 8, 16, 16, 1]);
    });

    it("is not prolonged while the NATS server has yet to load the suspension", () => {
      const list = tooMany();
      expect(server.read(list).read(list).standing.untilMs).to.equal(61_000);
    });

    it("ends at once if the agent may no longer suspend the login, but the login's excess connections are still reported", () => {
      server.read(tooMany()).maySuspend = false;
      expect(server.read(tooMany())).to.include({ isSuspended: false, reported: "connections" });
      server.maySuspend = true;
      expect(server.read([]).isSuspended).to.equal(false);
    });
  });

  describe("when deciding whether signing can do without a node: the node", () => {
    const key = (threshold: number, ...parties: string[]) => ({
      keyId: `${threshold} of ${parties.length}`,
      dealing: {
        threshold,
        parties,
        holders: parties.map((_, i) => i + 1),
      } as unknown as DealingRecord,
    });
    const usual = key(2, "n1", "n2", "n3");

    it("is dispensable if the other holders reach every key's threshold", () => {
      expect(isSpare("n1", [usual, key(2, "n2", "n3")], () => true)).to.equal(true);
    });

    it("is needed if one key needs all its holders", () => {
      expect(isSpare("n1", [usual, key(3, "n1", "n2", "n3")], () => true)).to.equal(false);
    });

    it("is needed if another node of the key never got its share", () => {
      const { keyId, dealing } = key(3, "n1", "n2", "n3", "n4");
      const short = { keyId, dealing: { ...dealing, holders: [1, 2, 3] } };
      expect(isSpare("n1", [short], () => true)).to.equal(false);
    });

    it("is needed if another holder cannot sign", () => {
      expect(isSpare("n1", [usual], (holder) => holder !== "n2")).to.equal(false);
      expect(isSpare("n4", [usual], (holder) => holder !== "n2")).to.equal(true);
    });
  });
});
