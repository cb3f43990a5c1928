import { watch } from "node:fs";
import { mkdir } from "node:fs/promises";
import { expect } from "chai";
import type { SignRequest } from "../../../src/streams/wire/requests.js";
import { eventually } from "../../support/eventually.js";
import { testKey } from "../../support/keys.js";
import { fillDisk, onSmallDisk } from "../../support/small-disk.js";
import { type FakeClient, type ProposedKey } from "../../node/fake-client.js";
import { timeFromNow } from "../../support/ids.js";
import {
  expectContiguous,
  spawnNodeBy,
  startManagedHarness,
  type Harness,
  type NodeProcess,
} from "../../node/harness.js";
import { clusterStatus } from "../../../src/diagnosis/index.js";

describe("a node whose disk is full", function () {
  this.timeout(120_000);
  let harness: Harness;
  let alice: FakeClient;
  let node: NodeProcess;
  let key: ProposedKey;

  before(async () => {
    harness = await startManagedHarness();
    alice = await harness.client("alice");
    const config = await harness.configure("n1");
    await mkdir(harness.dataDir("n1"));
    node = spawnNodeBy(onSmallDisk(harness.dataDir("n1"), 8), config);
    await node.logged('"serving"');
    key = await alice.establish(testKey(1024), ["n1"]);
  });
  after(() => harness.stop());

  const request = async (): Promise<SignRequest> => {
    const one = alice.request(key.id, { expires: timeFromNow(100_000) });
    await alice.send(one);
    return one;
  };
  const count = (text: string): number => node.output().split(text).length - 1;

  it("resumes once there is space, answers pending requests, and continues its hash chain", async () => {
    // The node looks for room by writing this file: it is created, and then removed.
    let renames = 0;
    const disk = `/proc/${node.child.pid}/root${harness.dataDir("n1")}`;
    const watcher = watch(disk, { persistent: false }, (event, name) => {
      if (event === "rename" && name === ".room") renames += 1;
    });
    const makeRoom = await fillDisk(node.child.pid ?? 0, harness.dataDir("n1"));
    // What was filled ahead is used up first.
    await eventually("the disk to be missed", async () => {
      await request();
      return count("signing nothing until there is room") === 1 || undefined;
    });
    const last = await request();
    // Whoever looks for it learns what it waits for.
    const { standing } = await clusterStatus(await harness.clientConfig("alice"));
    expect(standing.nodes.full).to.deep.equal(["n1"]);
    await eventually("a look that finds no room", () => renames >= 2);
    watcher.close();
    expect(node.child.exitCode).to.equal(null);
    expect(count('"event":"starting"')).to.equal(1);
    await makeRoom();
    await eventually(
      "the node to serve again",
      () => count('"event":"serving"') === 2 || undefined,
    );
    await eventually("an answer", () => alice.answerOf("n1", last));
    expectContiguous(await harness.chainOf("n1"));
    expect(await node.stop()).to.equal(0);
  });
});
