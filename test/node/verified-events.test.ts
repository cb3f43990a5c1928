import { appendFile, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { VerifiedEvents } from "../../src/node/verified-events.js";
import { assembleMessage, type SignedMessage } from "../../src/streams/envelope.js";
import { streamNames } from "../../src/streams/subjects.js";
import { memoryCluster, storedMessage } from "./memory-cluster.js";

describe("what a node remembers of the signatures of key events", () => {
  const { cluster, keys } = memoryCluster();
  const subject = `thsm.v1.key.${"0".repeat(32)}`;
  const genuine = storedMessage(keys.alice, streamNames.keys, subject, { type: "destroyed" });
  const changed = (payload: Uint8Array, signature: string): SignedMessage =>
    assembleMessage(streamNames.keys, subject, payload, signature);
  const forged = changed(Buffer.from('{"type":"activated"}'), genuine.signature);

  let dir: string;
  const file = (): string => join(dir, "verified");
  /** Whom one life of a node finds to be the sender of each, or its error. */
  const life = async (...messages: SignedMessage[]): Promise<string[]> => {
    const events = await VerifiedEvents.open(dir);
    const found = messages.map((message) => {
      try {
        return events.verify(cluster, message).name;
      } catch (error) {
        return (error as { code: string }).code;
      }
    });
    await events.save();
    return found;
  };
  beforeEach(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-verified-"))));
  afterEach(() => rm(dir, { recursive: true }));

  it("is each good one, once", async () => {
    for (let i = 0; i < 2; i++) {
      expect(await life(genuine, forged)).to.deep.equal(["alice", "ERR_INVALID_SIGNATURE"]);
    }
    expect(await readFile(file(), "utf8")).to.equal(
      `\n${genuine.hash} ${keys.alice.publicKey.text}`,
    );
  });

  it("is not verified again", async () => {
    await writeFile(file(), `\n${forged.hash} ${keys.alice.publicKey.text}`);
    expect(await life(forged)).to.deep.equal(["alice"]);
  });

  it("does not make the same bytes another member's, or those of one who has left", async () => {
    await life(genuine);
    const as = (keyId: string): SignedMessage =>
      changed(genuine.payload, genuine.signature.replace(keys.alice.publicKey.keyId, keyId));
    const others = [as(keys.bob.publicKey.keyId), as("0".repeat(16))];
    expect(others.map(({ hash }) => hash)).to.deep.equal([genuine.hash, genuine.hash]);
    expect(await life(...others)).to.deep.equal(["ERR_INVALID_SIGNATURE", "ERR_UNKNOWN_SENDER"]);
  });

  it("may be torn, or no file at all", async () => {
    await appendFile(file(), `\n${forged.hash} ${keys.alice.publicKey.text.slice(0, 20)}`);
    expect(await life(genuine, forged)).to.deep.equal(["alice", "ERR_INVALID_SIGNATURE"]);
    await rm(file());
    await mkdir(file());
    expect(await life(genuine, forged)).to.deep.equal(["alice", "ERR_INVALID_SIGNATURE"]);
  });
});
