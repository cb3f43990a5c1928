/** @module What `thsm cluster recover --omit` leaves out of a key log. */
import { expect } from "chai";
import { OmissionFilter } from "../../src/keys/omission.js";
import { signMessage, type StoredMessage } from "../../src/streams/envelope.js";
import { settingsKey } from "../../src/streams/erasures.js";
import { failure } from "../support/errors.js";
import { cluster, keyOf, withoutEve } from "./members.js";

const day = (number: number): Date => new Date(Date.UTC(2026, 0, number));
const stored = (sender: string, subject: string, number: number): StoredMessage => ({
  ...signMessage(keyOf(sender), "THSM_KEY", `thsm.v1.key.${subject}`, {}),
  seq: 1,
  time: day(number).toISOString(),
});
const [a, b] = ["a".repeat(32), "b".repeat(32)];
const omitted = (...log: StoredMessage[]): boolean[] => {
  const filter = new OmissionFilter(withoutEve, { client: "eve", since: day(10) });
  return log.map((message) => filter.omits(message));
};

describe("the omission of a client's flood", () => {
  it("covers the keys and objects that the client created since then, with the nodes' answers", () => {
    const log = [
      stored("eve", a, 10),
      stored("n1", a, 11),
      stored("eve", `object.eve.other.${b}`, 11),
    ];
    expect(omitted(...log)).to.deep.equal([true, true, true]);
  });

  it("keeps the client's earlier keys whole, also where a recovery has stored them again", () => {
    const log = [stored("eve", a, 9), stored("eve", a, 11), stored("n1", a, 11)];
    expect(omitted(...log)).to.deep.equal([false, false, false]);
  });

  it("keeps other clients' keys and the nodes' announcements, whatever the client publishes there", () => {
    const log = [
      stored("alice", b, 11),
      stored("eve", b, 11),
      stored("eve", settingsKey, 11),
      stored("n1", settingsKey, 11),
    ];
    expect(omitted(...log)).to.deep.equal([false, false, false, false]);
  });

  it("is refused for a client that is unknown or not retired", () => {
    for (const client of ["eve", "mallory", "n1"]) {
      failure(
        () => new OmissionFilter(cluster, { client, since: day(10) }),
        "ERR_INVALID_ARGUMENT",
      );
    }
  });
});
