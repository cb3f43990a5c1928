/** @module Other tests rely on `settled`, so it must notice each kind of unfinished work. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient } from "../../src/client/index.js";
import { TestCluster } from "./dev-cluster.js";
import { eventually } from "./eventually.js";
import { signText } from "./sign-text.js";

describe("the test helper that waits until a cluster is idle", () => {
  let cluster: TestCluster;
  let client: HsmClient | undefined;
  after(async () => {
    await client?.close();
    await cluster.close();
  });
  const unfinished = (): Promise<string> => cluster.settled(0).then(() => "", String);
  const until = (text: string) => eventually(text, async () => (await unfinished()).includes(text));

  it("waits for journals, answers and results, but not for a node that is down", async () => {
    cluster = await TestCluster.start({ parties: 2, threshold: 2, daemon: false });
    client = await cluster.client();
    const key = await client.generateKey({ token: "dns", label: "a", modulusBits: 1024 });
    const session = await client.openSession("dns", "test");
    await cluster.settled();

    await cluster.kill("n2");
    await writeFile(join(cluster.dir, "nodes/n2/data/published"), "1");
    await cluster.settled();
    // This process looks like n2, and does nothing. On a socket, bash would read ~/.bashrc, whose subshells look the same.
    const words = ["thsm-node.js", "--config", join(cluster.dir, "nodes/n2/node.toml")];
    const stalled = cluster.adopt(spawn("bash", ["--norc", "-c", "read", ...words]));
    await until("n2 has stored 1 of");

    const signed = signText(session, key, "text", 100_000);
    await until("party 2 has not answered");
    stalled.kill();
    await once(stalled, "exit");
    expect(await unfinished())
      .to.include("has stored no result")
      .and.not.include("party 2");
    await cluster.startNode("n2");
    await signed;
    await cluster.settled();
  });
});
