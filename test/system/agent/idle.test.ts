/** An agent that has nothing to do asks NATS little, and still notices each change at once. */
import { appendFile, readFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { listOverHttp } from "../../../src/agent/connection-list.js";
import { streamFolder } from "../../../src/deployment/server-store.js";
import { onAgentBeat } from "../../../src/streams/channels/agent-beats.js";
import { keySubject } from "../../../src/streams/wire/subjects.js";
import { AgentCluster } from "../../support/agents.js";

/** One heartbeat and one list of connections each second, and a list of the closed ones. A busy agent sends 18 a second. */
const mostInTwoSeconds = 7;
/** Three turns, each with a request for the rosters, the renewals and the stream's end, and the reading of the event. */
const mostForKeyEvent = 11;
/** A resting agent polls every 15 s, and `rest` returns up to 2 s after a poll. */
const noticeMs = 12_000;

/** The messages that the clients of s1 have sent. */
async function sent(site: AgentCluster): Promise<number> {
  const connections = await listOverHttp(site.settings.get("s1")!.monitorPort);
  return (connections ?? []).reduce((sum, one) => sum + (one.in_msgs ?? 0), 0);
}

describe("an idle agent", function () {
  this.timeout(180_000);
  const changes: Record<string, (site: AgentCluster) => Promise<unknown>> = {
    "a roster": async (site) => {
      await site.changeRoster({ retire: ["bob"] });
      await site.applied();
    },
    "an edited server.conf": async (site) => {
      await appendFile(site.path("s1/server.conf"), "debug: true\n");
      const isEdited = async () =>
        /debug: true/.test(await readFile(site.path("s1/server.conf"), "utf8"));
      await site.until("the original", async () => !(await isEdited()));
    },
    "a damaged copy of THSM_KEY": async (site) => {
      const folder = streamFolder(site.path("s1/store"), "THSM_KEY");
      await appendFile(`${folder}/msgs/1.blk`, Buffer.alloc(100, 1));
      await site.until("the damage", () => site.logs.get("agent-s1")?.includes("replica-damaged"));
    },
  };
  const sites = Object.keys(changes).map(() => new AgentCluster({ isMonitored: true }));
  after(() => Promise.all(sites.map((site) => site.close())));

  /** Starts the agent, and resolves just after one of its polls at rest. */
  async function rest(site: AgentCluster): Promise<void> {
    await site.install();
    await site.start();
    const isQuiet = async (): Promise<boolean> => {
      const before = await sent(site);
      await sleep(2000);
      return (await sent(site)) - before <= mostInTwoSeconds;
    };
    await site.until("a quiet agent", isQuiet);
    await site.until("its next poll", async () => !(await isQuiet()));
  }

  it(`sends few messages, and notices ${Object.keys(changes).join(", ")}`, async () => {
    await Promise.all(
      Object.entries(changes).map(async ([what, change], i) => {
        await rest(sites[i]!);
        const startMs = performance.now();
        await change(sites[i]!);
        expect(performance.now() - startMs, what).to.be.below(noticeMs);
      }),
    );
  });
});

describe("an agent beside two others", function () {
  this.timeout(180_000);
  const site = new AgentCluster({ servers: 3, isMonitored: true });
  after(() => site.close());

  before(async () => {
    await site.install();
    await site.start();
  });

  it("sends one heartbeat a second at rest", async () => {
    const operator = await site.connect("op", 1);
    let beats = 0;
    onAgentBeat(operator, ({ server }) => (beats += Number(server === "s1")));
    const beatsInThreeSeconds = async (): Promise<number> => {
      const before = beats;
      await sleep(3000);
      return beats - before;
    };
    await site.until("few heartbeats", async () => [2, 3, 4].includes(await beatsInThreeSeconds()));
  });

  it("runs only the tasks that read THSM_KEY after a key event", async () => {
    const operator = await site.connect("op", 1);
    // It fails if the agent never rests. A poll at rest, or the end of the start, may spoil one attempt.
    await site.until("few messages after a key event", async () => {
      const before = await sent(site);
      await operator.request(keySubject("tls"), "junk", { timeout: 10_000 });
      await sleep(6000);
      return (await sent(site)) - before <= 3 * mostInTwoSeconds + mostForKeyEvent;
    });
  });
});
