/** @module What `thsm cluster recover --omit` leaves out of a key log. */
import { expect } from "chai";
import { omissionWarnings } from "../../src/audit/history/key-sources.js";
import { OmissionFilter } from "../../src/keys/omission.js";
import { signMessage, type StoredMessage } from "../../src/streams/wire/envelope.js";
import { settingsKey } from "../../src/streams/wire/erasures.js";
import { failure } from "../support/errors.js";
import { cluster, keyOf, withoutEve } from "./members.js";

const day = (number: number): Date => new Date(Date.UTC(2026, 0, number));
let seq = 0;
const stored = (sender: string, subject: string, number: number, body = {}): StoredMessage => ({
  ...signMessage(keyOf(sender), "THSM_KEY", `thsm.v1.key.${subject}`, body),
  seq: ++seq,
  time: day(number).toISOString(),
});
const [a, b] = ["a".repeat(32), "b".repeat(32)];
const omission = { client: "eve", since: day(10) };
function warningsFor(log: readonly StoredMessage[], keep: string[] = []): string[] {
  const filter = new OmissionFilter(withoutEve, { ...omission, keep });
  const messages = log.filter((message) => !filter.omits(message));
  const source = {
    name: "n1",
    messages,
    omitted: filter.count,
    omittedKeys: [...filter.keys.values()],
  };
  return omissionWarnings([source, source], omission);
}
const omitted = (...log: StoredMessage[]): boolean[] => {
  const filter = new OmissionFilter(withoutEve, omission);
  return log.map((message) => filter.omits(message));
};

describe("a recovery of THSM_KEY that leaves out one client's flood of events", () => {
  it("leaves out the keys and objects that the client created after the given time, and the nodes' answers to them", () => {
    const log = [
      stored("eve", a, 10),
      stored("n1", a, 11),
      stored("eve", `object.eve.other.${b}`, 11),
    ];
    expect(omitted(...log)).to.deep.equal([true, true, true]);
  });

  it("keeps all events of the client's earlier keys, even events that an earlier recovery has stored again", () => {
    const log = [stored("eve", a, 9), stored("eve", a, 11), stored("n1", a, 11)];
    expect(omitted(...log)).to.deep.equal([false, false, false]);
  });

  it("keeps other clients' keys and the nodes' announcements, whatever the flooding client published about them", () => {
    const log = [
      stored("alice", b, 11),
      stored("eve", b, 11),
      stored("eve", settingsKey, 11),
      stored("n1", settingsKey, 11),
    ];
    expect(omitted(...log)).to.deep.equal([false, false, false, false]);
  });

  it("names each activated key that it leaves out, and keeps it on request", () => {
    const log = [
      stored("eve", a, 11, { type: "proposed", label: "junk" }),
      stored("eve", b, 11, { type: "proposed", label: "ksk" }),
      stored("eve", b, 11, { type: "activated" }),
    ];
    const [count, key, ...more] = warningsFor(log);
    expect(count).to.include("left out 3 messages");
    expect(key).to.include(`key "ksk" (${b})`).and.include(`--keep ${b}`);
    expect(more).to.deep.equal([]);
    expect(warningsFor(log, [b])).to.have.lengthOf(1);
    expect(warningsFor(log, [b])[0]).to.include("left out 1 messages");
  });

  it("leaves out the client's flood of events about an older key, and names that key", () => {
    const [proposal, junk] = [stored("alice", a, 9), stored("eve", a, 11)];
    const flood = Array.from({ length: 5003 }, () => ({ ...junk, seq: ++seq }));
    const [count, key] = warningsFor([proposal, ...flood, stored("alice", a, 12)]);
    expect(count).to.include("left out 3 messages");
    expect(key).to.include(`the later messages of eve on key ${a}`);
  });

  it("keeps a flood event whose repeated sequence number marks a rollback in a key log", () => {
    const [lost, one, two] = [stored("alice", a, 9), stored("eve", b, 11), stored("eve", b, 11)];
    expect(omitted(lost, { ...one, seq: lost.seq }, two)).to.deep.equal([false, false, true]);
  });

  it("is refused with an invalid time or a shortened key id", async () => {
    for (const wrong of [{ since: new Date("yesterday") }, { keep: ["aaaaaaaa"] }]) {
      await failure(
        () => new OmissionFilter(withoutEve, { ...omission, ...wrong }),
        "ERR_INVALID_ARGUMENT",
      );
    }
  });

  it("is refused for a client that is unknown or not retired", async () => {
    for (const client of ["eve", "mallory", "n1"]) {
      await failure(
        () => new OmissionFilter(cluster, { client, since: day(10) }),
        "ERR_INVALID_ARGUMENT",
      );
    }
  });
});
