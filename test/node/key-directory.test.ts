import { expect } from "chai";
import { silentLogger } from "../../src/base/log.js";
import { IgnoredMessages } from "../../src/node/monitoring/ignored.js";
import { KeyDirectory, type KeyEntry } from "../../src/node/keys/key-directory.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { neverEnds } from "../../src/streams/wire/key-attributes.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { numbersOf, testKey } from "../support/keys.js";
import { randomId, timeFromNow } from "../support/ids.js";
import { memoryCluster, storedMessage, type MemberName } from "./memory-cluster.js";

const { cluster, keys } = memoryCluster();
const key = "0123456789abcdef0123456789abcdef";

describe("a node's view of the keys in THSM_KEY", () => {
  let directory: KeyDirectory;
  let ignored: IgnoredMessages;
  let changes: KeyEntry[];
  beforeEach(() => {
    changes = [];
    ignored = new IgnoredMessages(silentLogger);
    const onChange = (entry: KeyEntry): void => void changes.push(entry);
    directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange });
  });

  const say = (signer: MemberName, body: object, subjectKey: string = key): StoredMessage => {
    const subject = `thsm.v1.key.${subjectKey}`;
    const message = storedMessage(keys[signer], streamNames.keys, subject, body);
    directory.apply(message);
    return message;
  };
  const propose = (more: object = {}, signer: MemberName = "alice"): StoredMessage =>
    say(signer, {
      version: 1,
      type: "proposed",
      key,
      epoch: 0,
      client: signer,
      token: "zones",
      label: "",
      id: "01",
      algorithm: "rsa",
      scheme: "shoup",
      ...numbersOf(testKey(1024)),
      threshold: 2,
      parties: ["n3", "n1", "n2"],
      minimum: 2,
      encodings: ["pkcs1v15"],
      hashes: ["sha256"],
      maxInputs: 64,
      proofs: "on-failure",
      time: timeFromNow(),
      ...more,
    });
  let decisions = 0;
  const bodies = {
    activated: { accepted: [1, 2], session: randomId(), rid: randomId() },
    abandoned: { reason: "" },
    destroyed: {},
  };
  const decide = (
    type: keyof typeof bodies,
    proposal: string,
    client: MemberName,
    signer: MemberName = client,
  ): StoredMessage => {
    const head = { version: 1, type, key, client, proposal };
    // Two decisions with the same time would be one message, and the second would count as a replay.
    return say(signer, { ...head, ...bodies[type], time: timeFromNow(++decisions) });
  };
  /** This node, party 2, and another one take part. */
  const accept = (proposal: string): void => {
    for (const [node, party] of [
      ["n3", 1],
      ["n1", 2],
    ] as const) {
      const head = { version: 1, type: "accepted", key, node, party, proposal };
      say(node, { ...head, time: timeFromNow(), n: 1, prev: "0".repeat(64) });
    }
  };
  const own = (type: string, proposal: string, signer: MemberName, party: number): void => {
    const head = { version: 1, type, key, node: "n1", party, proposal, time: timeFromNow() };
    say(signer, { ...head, n: 1, prev: "0".repeat(64) });
  };
  const state = (): string | undefined => directory.find(key)?.state;

  it("takes the node's party index and the public values from the key's record", () => {
    const { hash } = propose();
    const entry = directory.find(key);
    expect(entry).to.include({ party: 2, state: "proposed", isAuthorised: true });
    expect(entry?.record.dealing.hash).to.equal(hash);
    expect(entry?.key().price.share).to.equal(0.125);
    expect(changes).to.deep.equal([entry]);
  });

  it("keeps the first proposal for a key id", () => {
    const { hash } = propose();
    propose({ label: "second" });
    propose({}, "bob");
    expect(directory.find(key)?.record.dealing.hash).to.equal(hash);
    expect(ignored.take()).to.deep.equal(["ERR_CONFLICT 2"]);
  });

  it("lets the proposer activate a key, or abandon it before activation", () => {
    const { hash } = propose();
    decide("activated", hash, "bob");
    decide("activated", hash, "alice", "eve");
    decide("activated", "0".repeat(64), "alice");
    decide("activated", hash, "alice");
    expect(state()).to.equal("proposed");
    accept(hash);
    decide("activated", hash, "alice");
    decide("abandoned", hash, "alice");
    expect(state()).to.equal("active");
    expect(ignored.take()).to.deep.equal([
      "ERR_UNKNOWN_SENDER 2",
      "ERR_UNKNOWN_KEY 1",
      "ERR_CONFLICT 2",
    ]);
  });

  it("lets any client of the token destroy a key permanently", () => {
    const { hash } = propose();
    decide("destroyed", hash, "bob");
    expect(state()).to.equal("proposed");
    accept(hash);
    decide("activated", hash, "alice");
    decide("destroyed", hash, "eve");
    expect(state()).to.equal("active");
    decide("destroyed", hash, "bob");
    decide("activated", hash, "alice");
    expect(state()).to.equal("destroyed");
  });

  it("keeps a session key that was made permanent although release 0.2.0 destroys it", () => {
    const { hash } = propose();
    const owner = `${"a".repeat(32)}.1`;
    const bound = { version: 1, type: "bound", key, client: "alice", proposal: hash, owner };
    say("alice", { ...bound, ends: timeFromNow(), time: timeFromNow() });
    accept(hash);
    decide("activated", hash, "alice");
    say("alice", { ...bound, ends: neverEnds, time: timeFromNow() });
    decide("destroyed", hash, "alice");
    decide("destroyed", hash, "bob");
    expect(state()).to.equal("active");
  });

  it("does not activate an abandoned key", () => {
    const { hash } = propose();
    decide("abandoned", hash, "alice");
    decide("activated", hash, "alice");
    expect(state()).to.equal("abandoned");
  });

  it("counts an event as the node's own only with its party index and signature", () => {
    const { hash } = propose();
    own("accepted", hash, "n2", 2);
    own("accepted", hash, "alice", 2);
    own("accepted", hash, "n1", 1);
    expect(directory.find(key)?.hasPublished("accept")).to.equal(false);
    own("accepted", hash, "n1", 2);
    expect(directory.find(key)?.hasPublished("accept")).to.equal(true);
  });

  it("keeps a key whose proposer has left the token, if this node had accepted it", () => {
    const { hash } = propose({}, "eve");
    expect(directory.find(key)?.isAuthorised).to.equal(false);
    own("accepted", hash, "n1", 2);
    expect(directory.find(key)?.isAuthorised).to.equal(true);
  });

  it("survives invalid and unexpected events", () => {
    const { hash } = propose();
    const count = changes.length;
    say("alice", { type: "later-invention", what: "ever" });
    say("alice", {});
    say("alice", { type: "__proto__" });
    say("alice", { version: 1, type: "destroyed", key, client: "alice", proposal: 7 });
    const destroyed = { version: 1, type: "destroyed", key, client: "alice", proposal: hash };
    say("alice", { ...destroyed, time: timeFromNow() }, "f".repeat(32));
    directory.apply({ ...propose(), payload: Buffer.from("\xff") });
    expect(state()).to.equal("proposed");
    expect(changes).to.have.length(count);
  });

  it("warns once of new events that name a node missing from its cluster.toml", () => {
    const told: string[] = [];
    const onUnknownMember = (reason: string): void => void told.push(reason);
    directory = new KeyDirectory({ cluster, node: "n1", ignored, onChange() {}, onUnknownMember });
    propose({ parties: ["n7", "n1", "n2"] });
    directory.markCaughtUp();
    for (const node of ["n8", "n9"]) propose({ parties: [node, "n1", "n2"] });
    expect(told).to.deep.equal([`proposed of key ${key} names the unknown node n8`]);
  });
});
