/** @module How requests reach the nodes of three servers with agents: through the shared consumer, when that fails them, and from a leader near the client. */
import { randomBytes } from "node:crypto";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import type { JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { headers, type NatsConnection } from "nats";
import { connect, type HsmClient } from "../../../src/client/index.js";
import { sharedConsumerCalls, placementCalls } from "../../../src/deployment/agent-permissions.js";
import { onPushedRequest } from "../../../src/streams/access/consume.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { canChooseLeader } from "../../../src/streams/connection/server-versions.js";
import { pushedRequests } from "../../../src/streams/layout/settings.js";
import { readShare } from "../../../src/streams/wire/open.js";
import { LeaderPlacer } from "../../../src/agent/leader-placer.js";
import {
  agentConfigOf,
  readAgentConfig,
  writeAgentConfig,
} from "../../../src/deployment/agent-config.js";
import { silentLogger } from "../../../src/base/log.js";
import { infoOf } from "../../../src/streams/layout/shrink.js";
import { evidenceLogger } from "../../support/evidence.js";
import { AgentCluster } from "../../support/agents.js";
import { eventually } from "../../support/eventually.js";
import { natsServers, versionOf } from "../../support/nats-servers.js";
import { need, needs, slow } from "../../support/needs.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";

const nodes = ["n1", "n2", "n3"];

async function storedAnswers(reader: StreamReader) {
  const { last = 0 } = (await reader.state("THSM_SHARE")) ?? {};
  const answers = [];
  for await (const entry of reader.replay("THSM_SHARE", 1, last))
    if ("message" in entry) answers.push(readShare(entry.message));
  return answers;
}

for (const binary of runsAll ? natsServers : natsServers.slice(-1)) {
  describe(`the delivery of signing requests to the nodes on nats-server ${versionOf(binary)}`, function () {
    this.timeout(300_000);
    const site = new AgentCluster({ servers: 3, binary });
    const step = procedure();
    let client: HsmClient | undefined;
    let operator: NatsConnection;
    let manager: JetStreamManager;
    /** With a key that needs every node. */
    let sign: () => Promise<unknown>;
    /** The first one tests the new key. */
    let signatures = 1;
    after(async () => {
      await client?.close();
      await site.close();
    });

    const consumers = async (): Promise<string> =>
      (await manager.consumers.list("THSM_REQ").next()).map(({ name }) => name).join();
    const shared = () => manager.consumers.info("THSM_REQ", "nodes").catch(() => undefined);
    const last = async (): Promise<number> =>
      (await manager.streams.info("THSM_REQ")).state.last_seq;

    step("uses one shared consumer, which keeps no state on disk", async () => {
      await site.install();
      await site.start();
      await site.startServing();
      [operator, manager] = [await site.connect("op"), await site.manager()];
      const configFile = site.path("alice/client.toml");
      await writeFile(
        configFile,
        `threshold = 3\nacceptKeyLoss = ["zones"]\n${await readFile(configFile, "utf8")}`,
      );
      client = await connect({ configFile, log: evidenceLogger("client") });
      const key = await client.generateKey({ token: "zones", label: "k", modulusBits: 1024 });
      expect(key.threshold).to.equal(nodes.length);
      const session = await client.openSession("zones", "test");
      const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256" } as const;
      sign = async () => {
        await session.sign({ ...input, data: randomBytes(32) }, { timeoutMs: 100_000 });
        signatures += 1;
      };
      await sign();
      expect(await consumers()).to.equal("nodes");
      await site.until(
        "the delivery",
        async () => (await shared())?.delivered.stream_seq === (await last()),
      );
      const folder = site.path("s1/store/jetstream/THSM/streams/THSM_REQ/obs");
      expect(await readdir(folder).catch(() => [])).to.deep.equal([]);
    });

    step("cannot be forged by a member that redirects a NATS reply to the nodes", async () => {
      const [listener, bob, n1] = await Promise.all(
        ["n2", "bob", "n1"].map((name) => site.connect(name)),
      );
      const [accepted, arrived]: [number[], string[]] = [[], []];
      onPushedRequest(listener!, ({ seq }) => accepted.push(seq));
      listener!.subscribe(pushedRequests, {
        callback: (_, { reply }) => void arrived.push(reply ?? ""),
      });
      await listener!.flush();
      const claim = "$JS.ACK.THSM_REQ.nodes.1.999.999.1700000000000000000.0";
      const forged = headers();
      forged.set("Nats-Sequence", "999");
      // A route carries a delivery's subject in its reply subject, after an "@".
      await bob!.request(`thsm.v1.req.bob.x@${claim}`, "", { headers: forged, timeout: 30_000 });
      bob!.publish("$JS.API.DIRECT.GET.THSM_REQ.thsm.v1.req.bob.>", "", { reply: pushedRequests });
      n1!.publish("$JS.API.CONSUMER.INFO.THSM_DEAL.node-n1", "", { reply: pushedRequests });
      await site.until(
        "the redirected replies",
        () => arrived.filter((one) => one === "").length >= 2,
      );
      await sign();
      const newest = await last();
      await site.until("the real delivery", () => accepted.includes(newest));
      expect(Math.max(...accepted)).to.equal(newest);
      await listener!.close();
    });

    step("continues after a request of the maximum size", async () => {
      const { max_msg_size: size } = (await manager.streams.info("THSM_REQ")).config;
      const [bob, junk] = [await site.connect("bob"), Buffer.alloc(size)];
      const ack = await bob.request("thsm.v1.req.bob.x", junk, { timeout: 30_000 });
      const { created } = (await shared())!;
      await sign();
      await site.until(
        "the delivery",
        async () => (await shared())!.delivered.stream_seq > ack.json<{ seq: number }>().seq,
      );
      expect((await shared())!.created).to.equal(created);
    });

    step(
      "lets a restarted node answer the request that was delivered just before its crash",
      async () => {
        const before = await last();
        site.children.get("n3")!.kill("SIGSTOP");
        const signing = sign();
        await site.until(
          "the delivery",
          async () => (await shared())!.delivered.stream_seq > before,
        );
        await site.stop("n3");
        await site.startServing(["n3"]);
        await signing;
        // The client may also have sent another request.
        const reader = new StreamReader(await site.connect("aud"));
        let answers: string[] = [];
        const isAnswered = async (): Promise<boolean> => {
          answers = (await storedAnswers(reader)).map(
            ({ node, reqSeq, kind, code }) => `${node} ${reqSeq} ${code ?? kind}`,
          );
          return answers.includes(`n3 ${before + 1} shares`);
        };
        await eventually("the answer", isAnswered).catch((error: unknown) =>
          expect.fail(`${String(error)} of n3 to request ${before + 1}: ${answers.join(", ")}`),
        );
      },
    );

    const canChoose = need(canChooseLeader(versionOf(binary)), "nats-server 2.11 or later");
    needs(slow, canChoose).using(step)(
      "uses a consumer that is led by the same server as the stream",
      async () => {
        const isPlaced = async (): Promise<boolean> =>
          (await shared())?.cluster?.leader ===
          (await manager.streams.info("THSM_REQ")).cluster!.leader;
        await site.until("the first handover", isPlaced);
        await operator.request(sharedConsumerCalls.stepDown, "", { timeout: 30_000 });
        await site.until("another leader", async () => !(await isPlaced()));
        await sign();
        await site.until("the handover", isPlaced);
      },
    );

    step("continues when the consumer's leader crashes", async () => {
      const leader = await site.until("a leader", async () => (await shared())?.cluster?.leader);
      await site.stop(leader);
      await sign();
      site.startServer(leader);
    });

    needs(slow).using(step)(
      "resumes after all servers have lost the consumer's state",
      async () => {
        for (const server of site.servers) await site.stop(server);
        for (const server of site.servers) site.startServer(server);
        await sign();
        await site.until("a delivery", async () => {
          await sign();
          const info = await shared();
          return info?.push_bound && info.delivered.consumer_seq > 0 && info.num_pending === 0;
        });
      },
    );

    step("leaves one answer for each request, and a clean audit", async () => {
      await client!.close();
      // The client gets shares even while THSM_SHARE has no leader, and the nodes store them afterwards.
      const reader = new StreamReader(
        await site.until("s1 to be back", () => site.connect("aud").catch(() => undefined)),
      );
      await site.settled();
      // A repeated request gets the same RSA share.
      const distinct = new Set((await storedAnswers(reader)).flatMap(({ shares = [] }) => shares));
      expect(distinct.size).to.equal(nodes.length * signatures);
      const auditor = site.path("aud/auditor.toml");
      const { text } = await site.thsmAs("aud/auditor.toml", "audit", "verify", "--as", auditor);
      // Bob's junk is the only finding.
      expect([...new Set(text.match(/^FINDING \w+/gm))], text).to.deep.equal([
        "FINDING AUDIT_BAD_MESSAGE",
      ]);
    });

    const placing = needs(canChoose).using(step);
    const streamLeader = (): Promise<string> =>
      site.until(
        "a leader",
        async () => (await infoOf(operator, "THSM_REQ").catch(() => undefined))?.cluster?.leader,
      );
    const handovers = (): string[] =>
      site.servers.filter((name) => site.logs.get(`agent-${name}`)?.includes('"leader-handover"'));
    const set = async (server: string, ...flags: string[]): Promise<string> => {
      const { code, text } = await site.thsmAs(`${server}/agent.toml`, "agent", "set", ...flags);
      expect(code, text).to.equal(0);
      return text;
    };

    placing("has a leader of THSM_REQ on a server other than the client's", async () => {
      // The agents then take each other for distant.
      for (const server of site.servers) {
        await site.stop(`agent-${server}`, "SIGTERM");
        const file = site.path(server, "agent.toml");
        const config = agentConfigOf(await readAgentConfig(file), { leaderDistanceMs: 0 });
        await writeAgentConfig(file, config);
      }
      for (const server of site.servers) site.startAgent(server);
      await site.applied();
      // This leaves only s2 to the client.
      const [shown] = await Promise.all([
        set("s2", "--place-leader", "off"),
        set("s1", "--block", "alice"),
        set("s3", "--block", "alice"),
      ]);
      expect(shown).to.match(/^placement +off$/m);
      operator = await site.connect("op", 1);
      await site.until("another leader", async () => {
        if ((await streamLeader()) !== "s2") return true;
        await operator.request(placementCalls.stepDown, "", { timeout: 30_000 });
        return false;
      });
      client = await connect({ configFile: site.path("alice/client.toml") });
      const key = { token: "zones", label: "near", algorithm: "ed25519" } as const;
      const { keyId } = await client.generateKey(key);
      const session = await client.openSession("zones", "test");
      sign = () => session.sign({ keyId, encoding: "eddsa", data: randomBytes(32) });
    });

    placing(
      "keeps that leader if the NATS login lacks the permission to find out which client sends the requests",
      async () => {
        const before = await streamLeader();
        const placer = new LeaderPlacer(operator, silentLogger);
        for (let pass = 0; pass < 35; pass++) {
          await sign();
          await placer.pass(true, 0);
        }
        expect(await streamLeader()).to.equal(before);
      },
    );

    needs(slow, canChoose).using(step)(
      "keeps that leader while --place-leader is off",
      async () => {
        for (let second = 0; second < 45; second++) await Promise.all([sign(), delay(1000)]);
        expect(handovers()).to.deep.equal([]);
      },
    );

    placing("moves that leader to the client's server, and no signature fails", async () => {
      expect(await set("s2", "--place-leader", "on")).to.match(/^placement +on$/m);
      const done = new AbortController();
      const signing = async (): Promise<void> => {
        while (!done.signal.aborted) await Promise.all([sign(), delay(50)]);
        await sign();
      };
      const moved = async (): Promise<void> => {
        await eventually("a handover", () => handovers().length > 0, 200_000);
        await site.until("s2 to lead", async () => (await streamLeader()) === "s2");
      };
      await Promise.all([signing(), moved().finally(() => done.abort())]);
      expect(handovers()).to.deep.equal(["s2"]);
    });
  });
}
