/** @module States of JetStream that a real cluster reaches only by chance. `test/system/agent/growth.test.ts` uses real servers. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { JetStreamApiCodes, JetStreamApiError } from "@nats-io/jetstream";
import { expect } from "chai";
import { moveStreams, type Move } from "../../src/agent/stream-mover.js";
import { streamFolder } from "../../src/deployment/server-store.js";
import { silentLogger } from "../../src/base/log.js";
import { keptStreams, streamNames } from "../../src/streams/wire/subjects.js";
import { rejection } from "../support/errors.js";

describe("the agent's copying of a single NATS server's streams into a NATS cluster", () => {
  let dir: string;
  let deleted: string[];
  /** What a request for a stream's state gets. By default, the stream is not found. */
  let states: Map<string, "silent" | "empty">;
  let answer: (subject: string) => object;

  function info(name: string): object {
    if (states.get(name) === "silent") throw new Error("timeout");
    const state = { messages: 0, last_seq: 0 };
    const cluster = { leader: "s1", replicas: [1, 2].map(() => ({ current: true, active: 1 })) };
    if (states.has(name)) return { config: { name }, state, cluster };
    const description = "stream not found";
    throw new JetStreamApiError({
      code: 404,
      err_code: JetStreamApiCodes.StreamNotFound,
      description,
    });
  }

  async function attempt(): Promise<string> {
    const move = {
      files: { dir, config: { storeDir: dir }, path: (name: string) => join(dir, name) },
      connection: {
        info: { cluster: "thsm" },
        request: async (subject: string) => ({ data: JSON.stringify(answer(subject)) }),
      },
      manager: {
        streams: {
          info: async (name: string) => info(name),
          delete: async (name: string) => void (deleted.push(name), states.delete(name)),
        },
      },
      log: silentLogger,
    };
    return (await rejection(moveStreams(move as unknown as Move), Error)).message;
  }

  const nameInUse = () => ({ error: { err_code: 10_130, description: "name already in use" } });

  /** The attempt fails although the servers may have created THSM_DEAL, and admitted members. */
  async function loseLastReply(): Promise<void> {
    answer = (subject) => {
      const stream = subject.split(".").at(-1)!;
      if (subject.includes("CREATE")) throw new Error("no reply");
      states.set(stream, "empty");
      return subject.includes("RESTORE") ? { deliver_subject: stream } : info(stream);
    };
    expect(await attempt()).to.equal("no reply");
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-mover-"));
    [deleted, states, answer] = [[], new Map(), () => ({})];
    await writeFile(join(dir, "awaitStreams"), "");
    for (const stream of Object.values(streamNames)) {
      await mkdir(streamFolder(dir, stream), { recursive: true });
      await writeFile(join(streamFolder(dir, stream), "meta.inf"), "{}");
    }
  });
  afterEach(() => rm(dir, { recursive: true }));

  it("deletes a partly copied stream that does not answer", async () => {
    states.set("THSM_KEY", "silent");
    await attempt();
    expect(deleted).to.deep.equal(["THSM_KEY"]);
  });

  it("deletes the leftover of a failed stream restore, which blocks the stream's name", async () => {
    answer = nameInUse;
    expect(await attempt()).to.contain("still being removed");
    expect(deleted).to.deep.equal(["THSM_KEY"]);
  });

  it("reports an error if no server of the cluster receives the copy of THSM_KEY", async () => {
    expect(await attempt()).to.equal("no server receives THSM_KEY");
  });

  it("removes no stream once members may have written to it", async () => {
    await loseLastReply();
    expect(await attempt()).to.equal("no reply");
    states.set("THSM_KEY", "silent");
    expect(await attempt()).to.equal("timeout");
    states.delete("THSM_KEY");
    expect(await attempt()).to.contain("Only if their stores are lost, empty");
    expect(deleted).to.deep.equal([]);
  });

  it("deletes the earlier copies and starts again after the operator has emptied the marker file awaitStreams", async () => {
    await loseLastReply();
    await writeFile(join(dir, "awaitStreams"), "");
    await loseLastReply();
    expect(deleted).to.have.members([...keptStreams]);
  });
});
