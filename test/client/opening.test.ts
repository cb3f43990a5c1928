import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { connect } from "../../src/client/index.js";
import { silentLogger } from "../../src/base/log.js";
import { withClient } from "../../src/admin/member-config.js";
import { signMessage } from "../../src/streams/wire/envelope.js";
import { Publisher } from "../../src/streams/access/publish.js";
import { StreamReader } from "../../src/streams/access/read.js";
import { streamNames } from "../../src/streams/wire/subjects.js";
import { startCluster } from "../support/cluster.js";
import { failure } from "../support/errors.js";
import { eventually } from "../support/eventually.js";
import { NatsProxy } from "../support/proxy.js";

describe("a client that has many keys to read", () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>;
  let proxy: NatsProxy;
  let configFile: string;
  let release: () => void;
  afterEach(async () => {
    proxy.close();
    await cluster.stop();
  });

  beforeEach(async () => {
    cluster = await startCluster({ nodes: ["n1", "n2"] });
    proxy = await NatsProxy.start(cluster.server.url);
    const connection = await cluster.connect("alice");
    const publisher = new Publisher(connection, new StreamReader(connection), "alice");
    for (const digit of "12") {
      const subject = `thsm.v1.key.${digit.repeat(32)}`;
      const event = { type: "of-a-later-version" };
      await publisher.publish(signMessage(cluster.key("alice"), streamNames.keys, subject, event));
    }
    const members = join(cluster.dir, "cluster.toml");
    const text = await readFile(members, "utf8");
    await writeFile(members, text.replace(cluster.server.url, `nats://127.0.0.1:${proxy.port}`));
    // As an old server does, the proxy answers a request for a batch with its first message.
    const held: (() => void)[] = [];
    release = () => {
      proxy.lie = undefined;
      for (const pass of held) pass();
    };
    proxy.lie = (packet, link) => {
      const query = packet.payload.toString();
      if (query === '{"seq":1,"batch":2}')
        return [{ ...packet, payload: Buffer.from('{"seq":1}') }];
      if (query !== '{"seq":2}') return [packet];
      held.push(() => link.pass(packet));
      return [];
    };
    configFile = await cluster.clientConfig("alice");
  });

  it("does not time out a key listing after ten seconds while key events still arrive", async () => {
    // As a job, which has no terminal for the progress.
    const silent = await connect({ configFile, log: silentLogger });
    const keys = await withClient({ config: configFile }, (client) => {
      const asked = Promise.all([client.keys("zones"), silent.keys("zones")]);
      // Timers fire in order, so the second event arrives after the calls' first ten seconds.
      setTimeout(release, 10_001);
      return asked;
    }).finally(() => silent.close());
    expect(keys).to.deep.equal([[], []]);
  });

  it("reports that it is still loading when a call times out, and does not blame NATS", async () => {
    const client = await connect({ configFile, log: silentLogger });
    try {
      const messages: string[] = [];
      const told = await eventually("the first event", async () => {
        const asked = client.keys("zones", { timeoutMs: 100 });
        const { message } = await failure(asked, "ERR_BROKER_UNREACHABLE");
        messages.push(message);
        return /connecting|connected/.test(message) ? undefined : message;
      });
      expect(told).to.equal("this client is still reading the keys, at event 1: try again");
      expect(messages.join()).not.to.contain("does not answer");
      release();
      expect(await client.keys("zones")).to.deep.equal([]);
    } finally {
      await client.close();
    }
  });
});
