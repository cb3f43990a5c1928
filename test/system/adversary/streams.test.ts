/**
 * @module Whoever owns the servers changes history: streams deleted, emptied, made anew, rolled back to a
 * backup, their numbers given to other messages. Nodes notice and say so under their signatures, the client
 * is told, no share is lost; and the history put back, or accepted by the operator, lets all go on.
 */
import { jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { createHash } from "node:crypto";
import { cp, readFile, readdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { connect, nkeyAuthenticator, type NatsConnection } from "nats";
import { provisionCluster, provisionerConfigOf } from "../../../src/admin/cluster/provision.js";
import { startNats } from "../../../src/admin/dev/cluster.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { HsmError } from "../../../src/base/errors.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { sharedConsumer } from "../../../src/streams/layout/settings.js";
import { succeed } from "../../support/run.js";
import { nodeProgram, TestCluster } from "../../support/dev-cluster.js";
import { Clusters } from "../../support/clusters.js";
import { addUnrestrictedUser } from "../../support/prepare.js";
import { scenarios } from "../../support/scenarios.js";
import { bodyOf, readHistory } from "../../support/history.js";
import { until } from "../../support/until.js";

const nodes = ["n1", "n2", "n3"];
/** As many nodes make a quorum, and as many refusals prevent one. */
const threshold = 2;

/** A user of account THSM who may do everything, as an intruder or for an emergency. */
const seed = createUser();

interface Place {
  readonly cluster: TestCluster;
  readonly client: HsmClient;
  readonly key: KeyInfo;
}

async function startServer({ cluster }: Place): Promise<void> {
  const config = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
  await startNats(cluster.dir, config, cluster.processes);
  await addSharedConsumer(cluster);
}

/**
 * No agent runs here, and the consumer ends with its server or stream. A node that only polls sees no request under a
 * sequence number that it has passed.
 */
async function addSharedConsumer(cluster: TestCluster): Promise<void> {
  await breakGlass({ cluster }, async (connection) => {
    const { consumers } = await jetstreamManager(connection, { checkAPI: false, timeout: 60_000 });
    await consumers.add("THSM_REQ", { ...sharedConsumer });
  });
}

async function breakGlass<T>(
  { cluster }: Pick<Place, "cluster">,
  work: (connection: NatsConnection) => Promise<T>,
): Promise<T> {
  const { servers } = await readCluster(join(cluster.dir, "provisioner/cluster.toml"));
  const authenticator = nkeyAuthenticator(seed.getSeed());
  const connection = await connect({ servers: [...servers], authenticator });
  try {
    return await work(connection);
  } finally {
    await connection.close();
  }
}

const storeOf = ({ cluster }: Place): string => join(cluster.dir, "nats/store");
const sign = async ({ client, key }: Place, timeoutMs = 30_000): Promise<HsmError | undefined> => {
  const session = await client.openSession("dns", "changed");
  try {
    const data = createHash("sha256").update(String(Math.random())).digest();
    const input = { keyId: key.keyId, encoding: "pkcs1v15", hash: "sha256", data } as const;
    await session.sign(input, { timeoutMs });
    return undefined;
  } catch (error) {
    if (error instanceof HsmError) return error;
    throw error;
  } finally {
    session.close().catch(() => undefined);
  }
};

const signingWorks = (place: Place): Promise<void> =>
  until("signing works", async () => (await sign(place)) === undefined);

/** How many nodes have logged this. */
async function logging({ cluster }: Place, what: RegExp): Promise<number> {
  const logs = await Promise.all(nodes.map((name) => cluster.log(name)));
  return logs.filter((log) => what.test(log)).length;
}

async function shareFiles({ cluster }: Place): Promise<string[]> {
  const lists = await Promise.all(
    nodes.map((name) => readdir(join(cluster.dir, "nodes", name, "data/keys"))),
  );
  return lists.map((files) => files.toSorted().join());
}

/** What a quorum of the nodes, which the client asks first, has seen is on their disks. */
async function marked(place: Place): Promise<void> {
  const { cluster } = place;
  for (let i = 0; i < 3; i++) await signingWorks(place);
  await until("a quorum has written down what they saw", async () => {
    const marks = await Promise.all(
      nodes.map(async (name) => {
        const file = join(cluster.dir, "nodes", name, "data/seen");
        const text = await readFile(file, "utf8").catch(() => "{}");
        return JSON.parse(text) as Record<string, { last: number } | undefined>;
      }),
    );
    const isMarked = (stream: string): boolean =>
      marks.filter((seen) => (seen[stream]?.last ?? 0) > 0).length >= threshold;
    return isMarked("THSM_REQ") && isMarked("THSM_KEY");
  });
}

/** No signature, an error that names what was seen, a signed refusal, a beat that says so. */
async function expectRefusal(place: Place, what: RegExp): Promise<void> {
  const { cluster } = place;
  let told = "";
  await until("the client is told what the nodes saw", async () => {
    const error = await sign(place);
    told = `${error?.code} ${error?.message}`;
    return error?.code === "ERR_AUDIT_MISMATCH";
  }).catch((error: unknown) => {
    throw new Error(`${String(error)}; last: ${told}`);
  });
  expect(told).to.match(what);
  const refusals = (await readHistory(cluster))
    .map(bodyOf)
    .filter(({ kind }) => kind === "refusal");
  expect(refusals.at(-1)?.["code"]).to.equal("ERR_AUDIT_MISMATCH");
  expect(String(refusals.at(-1)?.["reason"])).to.match(what);
  expect(await logging(place, /history broken/)).to.be.at.least(threshold);
  const heard = await breakGlass(
    place,
    (connection) =>
      new Promise<string>((resolve) => {
        connection.subscribe("thsm.v1.beat.*", {
          callback: (_, { data }) => {
            const { halted } = JSON.parse(Buffer.from(data).toString("utf8")) as {
              halted?: string;
            };
            if (halted !== undefined) resolve(halted);
          },
        });
      }),
  );
  expect(heard).to.match(what);
}

async function eraseKeysAndExpectRefusal(place: Place): Promise<void> {
  await breakGlass(place, async (connection) => {
    const manager = await jetstreamManager(connection, { checkAPI: false });
    const change = { max_msgs: 1, discard: "old" } as const;
    await manager.streams.update("THSM_KEY", change);
  });
  await until(
    "a quorum has noticed",
    async () => (await logging(place, /THSM_KEY begins with/)) >= threshold,
  );
  await expectRefusal(place, /THSM_KEY begins with message \d+: the earlier messages were removed/);
}

async function acceptAll({ cluster }: Place): Promise<void> {
  for (const name of nodes) {
    await cluster.processes.stop(name);
    const config = join(cluster.dir, "nodes", name, "node.toml");
    const { text } = await succeed(process.execPath, [
      nodeProgram,
      "--config",
      config,
      "--accept-history",
    ]);
    expect(text).to.equal(`${name}: the node will accept the current streams at its next start\n`);
    await cluster.startNode(name);
  }
}

describe("the nodes, when an attacker on the NATS server alters the streams,", function () {
  this.timeout(240_000);
  const { scenario } = scenarios();
  const clusters = new Clusters();
  after(() => clusters.close());

  let lanes = 0;
  /** Most of these damage their cluster for good, and wait while nodes doubt a mismatch for ten seconds. */
  function onOwnCluster(title: string, body: (place: Place) => Promise<void>): void {
    const prepare = (fresh: TestCluster): Promise<void> =>
      addUnrestrictedUser(fresh, seed.getPublicKey());
    const options = { parties: nodes.length, threshold, daemon: false, agent: false, prepare };
    const run = async (): Promise<void> => {
      const cluster = await clusters.start(() => TestCluster.start(options));
      const client = await cluster.client();
      try {
        await addSharedConsumer(cluster);
        const key = await client.generateKey({ token: "dns", label: "k", modulusBits: 1024 });
        await body({ cluster, client, key });
      } finally {
        await client.close();
        await cluster.down();
      }
    };
    scenario(title, run, lanes++);
  }

  onOwnCluster(
    "refuse to sign, and keep their shares, if STREAM.UPDATE has erased the key events",
    async (place) => {
      const { cluster } = place;
      await marked(place);
      const shares = await shareFiles(place);
      await eraseKeysAndExpectRefusal(place);
      await Promise.all(nodes.map((name) => cluster.processes.stop(name)));
      for (const name of nodes) await cluster.startNode(name);
      const again = /"starting"[^]*"starting"[^]*history broken/;
      await until(
        "the nodes have noticed again",
        async () => (await logging(place, again)) === nodes.length,
      );
      expect(await shareFiles(place)).to.deep.equal(shares);
    },
  );

  onOwnCluster(
    "refuse to sign, and keep their shares, if an empty server replaces the real server",
    async (place) => {
      const { cluster } = place;
      const shares = await shareFiles(place);
      await cluster.processes.stop("nats");
      await rm(storeOf(place), { recursive: true });
      await startServer(place);
      const another = /THSM_\w+ was replaced: its creation time changed/;
      await until(
        "the nodes have noticed",
        async () => (await logging(place, another)) === nodes.length,
      );
      const error = await sign(place);
      expect(error?.code).to.be.oneOf(["ERR_AUDIT_MISMATCH", "ERR_QUORUM_NOT_REACHED"]);
      expect(await shareFiles(place)).to.deep.equal(shares);
    },
  );

  onOwnCluster(
    "refuse to sign on a store that was rolled back to a backup, and resume automatically when the current store returns",
    async (place) => {
      const { cluster } = place;
      await marked(place);
      await cluster.processes.stop("nats");
      await cp(storeOf(place), cluster.path("backup"), { recursive: true });
      await startServer(place);
      await signingWorks(place);
      await marked(place);
      const shares = await shareFiles(place);
      await cluster.processes.stop("nats");
      await rename(storeOf(place), cluster.path("newest"));
      await cp(cluster.path("backup"), storeOf(place), { recursive: true });
      await startServer(place);
      await expectRefusal(
        place,
        /THSM_REQ (was truncated: it ends at message \d+, but had reached message \d+|delivered two different requests)|message \d+ of THSM_REQ has changed/,
      );
      expect(await shareFiles(place)).to.deep.equal(shares);
      // The operator finds the newest copy.
      await cluster.processes.stop("nats");
      await rm(storeOf(place), { recursive: true });
      await rename(cluster.path("newest"), storeOf(place));
      for (const name of nodes) await cluster.processes.stop(name);
      await startServer(place);
      for (const name of nodes) await cluster.startNode(name);
      await signingWorks(place);
      expect(await shareFiles(place)).to.deep.equal(shares);
    },
  );

  onOwnCluster(
    "refuse to sign after a stream was deleted and created again, until their administrator accepts the new stream",
    async (place) => {
      const { cluster } = place;
      await marked(place);
      const shares = await shareFiles(place);
      await breakGlass(place, async (connection) => {
        const manager = await jetstreamManager(connection, { checkAPI: false });
        await manager.streams.delete("THSM_REQ");
      });
      const error = await sign(place, 1500);
      expect(error?.code).to.equal("ERR_BROKER_UNREACHABLE");
      expect(error?.message).to.include("THSM_REQ");
      await provisionCluster({ configFile: provisionerConfigOf(cluster.dir) });
      await addSharedConsumer(cluster);
      await expectRefusal(
        place,
        /THSM_REQ (no longer exists|was replaced: its creation time changed|delivered two different requests)/,
      );
      await acceptAll(place);
      await marked(place);
      expect(await shareFiles(place)).to.deep.equal(shares);
      // The operator has accepted one change, not every later one.
      await eraseKeysAndExpectRefusal(place);
      expect(await shareFiles(place)).to.deep.equal(shares);
    },
  );
});
