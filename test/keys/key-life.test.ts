import { expect } from "chai";
import * as fc from "fast-check";
import { HsmError, type HsmErrorCode } from "../../src/base/errors.js";
import { EncryptedShare } from "../../src/streams/wire/deals.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import type { KeyRecord } from "../../src/keys/key-record.js";
import { KeyTracker } from "../../src/keys/key-tracker.js";
import { createRecipientKey, encryptShare } from "../../src/streams/wire/sealing.js";
import { failure } from "../support/errors.js";
import { examples } from "../streams/examples.js";
import { cluster, say } from "./members.js";
import { isSlow } from "../support/slow.js";

const numRuns = isSlow ? 500 : 20;
const bodyOf = (type: string, more: object = {}): object => ({ ...examples[type]?.body, ...more });
const proposed = say("alice", bodyOf("proposed"));
const proposal = proposed.hash;
const byParty = (type: string, party: number): StoredMessage =>
  say(`n${party}`, bodyOf(type, { proposal, party, node: `n${party}` }));
const byClient = (type: string, client = "alice", more: object = {}): StoredMessage =>
  say(client, bodyOf(type, { proposal, client, ...more }));

const accepted = [1, 2, 3].map((party) => byParty("accepted", party));
const paths: Readonly<Record<KeyRecord["state"], StoredMessage[]>> = {
  proposed: [proposed],
  active: [proposed, ...accepted, byClient("activated")],
  abandoned: [proposed, byClient("abandoned")],
  destroyed: [proposed, ...accepted, byClient("activated"), byClient("destroyed", "bob")],
};
function after(messages: readonly StoredMessage[]): KeyTracker {
  const lives = new KeyTracker(cluster);
  for (const message of messages) lives.apply(message);
  return lives;
}

describe("the state machine of a key", () => {
  const keyId = String(examples["proposed"]?.body["key"]);
  const legal: Readonly<Record<KeyRecord["state"], readonly string[]>> = {
    proposed: ["ready", "accepted", "rejected", "abandoned"],
    // Late answers to a dealing change nothing.
    active: ["ready", "accepted", "rejected", "destroyed"],
    // Two clients may say the same at once.
    abandoned: ["ready", "accepted", "rejected", "erased", "abandoned"],
    destroyed: ["ready", "accepted", "rejected", "erased", "destroyed"],
  };
  const parties = ["ready", "accepted", "rejected", "erased"];
  for (const state of ["proposed", "active", "abandoned", "destroyed"] as const) {
    it(`accepts only legal events in state ${state}`, async () => {
      for (const type of [...parties, "activated", "abandoned", "destroyed", "proposed"]) {
        const lives = after(paths[state]);
        expect(lives.get(keyId)?.state).to.equal(state);
        const message =
          type === "proposed"
            ? say("alice", bodyOf("proposed", { label: "again" }))
            : parties.includes(type)
              ? byParty(type, 1)
              : // The same bytes again would be ignored, and not judged.
                byClient(type, "alice", { time: "2026-01-02T03:04:06.000Z" });
        if (legal[state].includes(type)) expect(lives.apply(message)).to.not.equal(undefined);
        else await failure(() => lives.apply(message), "ERR_CONFLICT");
      }
    });
  }

  it("accepts events only from authorised senders", async () => {
    const refused: [KeyRecord["state"], HsmErrorCode, StoredMessage][] = [
      ["proposed", "ERR_UNKNOWN_SENDER", byClient("abandoned", "bob")],
      ["proposed", "ERR_UNKNOWN_SENDER", byClient("activated", "bob")],
      ["active", "ERR_UNKNOWN_SENDER", byClient("destroyed", "eve")],
      [
        "proposed",
        "ERR_UNKNOWN_SENDER",
        say("n2", bodyOf("ready", { proposal, node: "n2", party: 1 })),
      ],
      [
        "proposed",
        "ERR_UNKNOWN_SENDER",
        say("n4", bodyOf("ready", { proposal, node: "n4", party: 4 })),
      ],
      ["proposed", "ERR_UNKNOWN_KEY", byClient("abandoned", "alice", { proposal: "0".repeat(64) })],
      ["proposed", "ERR_CONFLICT", byClient("activated")],
    ];
    for (const [state, code, message] of refused) {
      await failure(() => after(paths[state]).apply(message), code);
    }
    const forged = say("n2", bodyOf("ready", { proposal, node: "n1", party: 1 }));
    await failure(() => after(paths.proposed).apply(forged), "ERR_UNKNOWN_SENDER");
    const role = say("n1", bodyOf("abandoned", { proposal }));
    await failure(() => after(paths.proposed).apply(role), "ERR_UNKNOWN_SENDER");
    for (const more of [
      { parties: ["n1", "n2", "nobody"] },
      { verificationKeys: ["AQAB"] },
      { threshold: 4, minimum: 4 },
      { minimum: 1 },
      { encodings: ["pkcs1v15", "checkpoint"] },
      { encodings: ["decrypt", "checkpoint", "raw"] },
      { encodings: ["decrypt", "pss"] },
    ]) {
      const message = say("alice", bodyOf("proposed", more));
      await failure(() => new KeyTracker(cluster).apply(message), "ERR_CONFLICT");
    }
  });

  it("records a key proposal from a client outside the token, but marks it as unauthorised", () => {
    const lives = new KeyTracker(cluster);
    lives.apply(say("alice", bodyOf("proposed", { token: "other" })));
    expect(lives.get(keyId)).to.include({ state: "proposed", isAuthorised: false });
  });

  it("lets a node revoke its acceptance for good and erase its share before the key's activation, but not after", async () => {
    const lives = after([proposed, ...accepted, byParty("rejected", 1)]);
    expect([...(lives.get(keyId)?.dealing.accepted ?? [])]).to.deep.equal([2, 3]);
    await failure(() => lives.apply(byClient("activated")), "ERR_CONFLICT");
    await failure(() => lives.apply(byParty("accepted", 1)), "ERR_CONFLICT");
    await failure(() => lives.apply(byParty("erased", 2)), "ERR_CONFLICT");
    lives.apply(byParty("erased", 1));
    expect(lives.get(keyId)?.state).to.equal("proposed");
    // Behind the activation it comes too late.
    const active = after([...paths.active, byParty("rejected", 1)]);
    expect(active.get(keyId)?.dealing.holders).to.deep.equal([1, 2, 3]);
    await failure(() => active.apply(byParty("erased", 1)), "ERR_CONFLICT");
  });

  it("counts a node that accepts after the activation as a holder", () => {
    const some = say("alice", bodyOf("proposed", { minimum: 2 }));
    const of = (message: string, party: number): StoredMessage =>
      say(`n${party}`, bodyOf(message, { proposal: some.hash, party, node: `n${party}` }));
    const activated = bodyOf("activated", { proposal: some.hash, accepted: [1, 2] });
    const lives = after([some, of("accepted", 2), of("accepted", 1), say("alice", activated)]);
    expect(lives.get(keyId)?.dealing.holders).to.deep.equal([1, 2]);
    lives.apply(of("accepted", 3));
    expect(lives.get(keyId)?.dealing.holders).to.deep.equal([1, 2, 3]);
  });

  it("lets any client of the token abandon an expired proposal", async () => {
    const start = Date.parse(String(examples["proposed"]?.body["time"]));
    const at = (ms: number): string => new Date(start + ms).toISOString();
    for (const [expires, lifetimeMs] of [
      [at(5000), 5000],
      [undefined, 120_000],
    ] as const) {
      const made = say("alice", bodyOf("proposed", expires === undefined ? {} : { expires }));
      const end = (client: string, ms: number): StoredMessage =>
        say(client, bodyOf("abandoned", { proposal: made.hash, client, time: at(ms) }));
      const lives = after([made]);
      const early = end("bob", lifetimeMs - 1);
      await failure(() => lives.apply(early), "ERR_UNKNOWN_SENDER");
      await failure(() => lives.apply(end("eve", lifetimeMs)), "ERR_UNKNOWN_SENDER");
      lives.apply(end("bob", lifetimeMs));
      expect(lives.get(keyId)?.state).to.equal("abandoned");
    }
  });

  it("keeps separate labels for the public and private key, also if they are set before activation", async () => {
    const named = (more: object, client = "alice"): StoredMessage =>
      say(client, { ...bodyOf("public-relabelled", { proposal, client }), ...more });
    const early = named({ label: "public", id: "0a" });
    await failure(() => after([proposed]).apply(named({ label: "x" }, "bob")), "ERR_CONFLICT");
    const lives = after([proposed, early, ...accepted, byClient("activated")]);
    expect(lives.get(keyId)).to.include({ label: "zsk", id: "01" });
    // What an older member says of both is of the private half, once the public one has its own.
    lives.apply(byClient("relabelled", "bob", { label: "new", id: "02" }));
    expect(lives.get(keyId)).to.include({ label: "new", id: "02" });
    expect(lives.get(keyId)?.publicNames).to.deep.equal({ label: "public", id: "0a" });
    lives.apply(byClient("public-removed", "bob"));
    expect(lives.get(keyId)).to.include({ isPublicRemoved: true, state: "active" });
    await failure(() => lives.apply(byClient("public-removed", "eve")), "ERR_UNKNOWN_SENDER");
  });

  it("dates a scheduled deletion from the first client's request, and lets any client cancel it", async () => {
    const [soon, late] = ["2026-02-01T00:00:00.000Z", "2026-03-01T00:00:00.000Z"];
    const lives = after([...paths.active, byClient("let-go", "alice", { ends: soon })]);
    lives.apply(byClient("let-go", "bob", { ends: late }));
    expect(lives.get(keyId)).to.include({ state: "active", ends: soon });
    expect([...(lives.get(keyId)?.letGo ?? [])]).to.deep.equal(["alice", "bob"]);
    lives.apply(byClient("kept", "bob"));
    expect(lives.get(keyId)?.ends).to.equal(undefined);
    expect(lives.get(keyId)?.letGo.size).to.equal(0);
    await failure(() => after([proposed]).apply(byClient("let-go")), "ERR_CONFLICT");
  });

  it("makes a key a session key only if that was declared before activation", async () => {
    await failure(() => after(paths.active).apply(byClient("bound")), "ERR_CONFLICT");
    const path = [proposed, byClient("bound"), ...accepted, byClient("activated")];
    const lives = after(path);
    const ends = "2027-01-01T00:00:00.000Z";
    lives.apply(byClient("bound", "alice", { ends }));
    expect(lives.get(keyId)).to.include({ state: "active", ends });
    const other = byClient("bound", "alice", { owner: `${"1".repeat(32)}.1` });
    await failure(() => lives.apply(other), "ERR_CONFLICT");
    await failure(() => lives.apply(byClient("let-go")), "ERR_CONFLICT");
  });

  it("never reaches an impossible state, for any events in any order", async () => {
    const anything = [
      proposed,
      ...parties.flatMap((type) => [1, 2, 3].map((party) => byParty(type, party))),
      byClient("activated"),
      byClient("activated", "bob"),
      byClient("abandoned"),
      byClient("destroyed"),
      byClient("destroyed", "eve"),
      ...["public-relabelled", "public-removed", "bound", "let-go", "kept"].map((type) =>
        byClient(type),
      ),
    ];
    const steps: Readonly<Record<string, readonly string[]>> = {
      proposed: ["active", "abandoned"],
      active: ["destroyed"],
      abandoned: [],
      destroyed: [],
    };
    await fc.assert(
      fc.property(fc.array(fc.constantFrom(...anything), { maxLength: 60 }), (messages) => {
        const lives = new KeyTracker(cluster);
        let state: string | undefined;
        for (const message of messages) {
          try {
            lives.apply(message);
          } catch (error) {
            expect(error).to.be.instanceOf(HsmError);
          }
          const record = lives.get(keyId);
          if (record === undefined) continue;
          if (state !== undefined && record.state !== state) {
            expect(steps[state]).to.include(record.state);
          }
          ({ state } = record);
          if (state === "active") expect(record.dealing.holders).to.deep.equal([1, 2, 3]);
          if (state === "proposed" || state === "active") {
            for (const party of record.dealing.erased)
              expect(record.dealing.accepted.has(party)).to.equal(false);
          }
          for (const party of record.dealing.accepted)
            expect(record.dealing.rejected.has(party)).to.equal(false);
        }
      }),
      { numRuns: 10 * numRuns },
    );
  });
});

describe("encrypted shares", () => {
  const dealing = {
    key: "0".repeat(32),
    epoch: 0,
    client: "alice",
    node: "n1",
    party: 1,
    proposal: "1".repeat(64),
  };

  it("decrypt only with their recipient key, and only for their dealing", async () => {
    const mine = await createRecipientKey();
    const plain = Uint8Array.of(1, 2, 3);
    const sealed = await encryptShare({ ...dealing, sealingKey: mine.publicKey }, plain);
    expect(await mine.open(sealed)).to.deep.equal(plain);
    const theirs = await createRecipientKey();
    for (const change of [
      { key: "2".repeat(32) },
      { epoch: 1 },
      { node: "n2" },
      { party: 2 },
      { proposal: "3".repeat(64) },
      { enc: theirs.publicKey },
      { enc: "A".repeat(43) },
      { ciphertext: "AAAA" },
      { ciphertext: `${sealed.ciphertext.slice(0, -4)}AAAA` },
      { sealingKey: theirs.publicKey },
    ]) {
      await failure(
        mine.open(Object.assign(new EncryptedShare(), sealed, change)),
        "ERR_INVALID_KEY_SHARE",
      );
    }
    const claimed = Object.assign(new EncryptedShare(), sealed, { sealingKey: theirs.publicKey });
    await failure(theirs.open(claimed), "ERR_INVALID_KEY_SHARE");
    expect(JSON.stringify(mine)).to.equal(JSON.stringify({ publicKey: mine.publicKey }));
  });
});
