/** @module The commands that write cluster.toml add `[keys]` only when they should, and never lose it. */
import { hash } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { stringify } from "smol-toml";
import { createCluster } from "../../src/procedures/cluster/create.js";
import { readPlan } from "../../src/deployment/cluster-plan.js";
import { readCluster } from "../../src/identity/cluster.js";
import { clusterDigest } from "../../src/streams/wire/cluster-digest.js";
import { withCheapPin } from "../support/cheap-pin.js";
import { failure } from "../support/errors.js";
import {
  changeCluster,
  initCluster,
  type ChangeFlags,
  type InitFlags,
} from "../../src/procedures/no-roster/index.js";
import { succeedThsm } from "../support/commands.js";

describe("the section [keys] of a generated cluster.toml", function () {
  this.timeout(120_000);
  let root: string;
  let dir: string;
  let custodians: string[];
  before(async () => {
    root = await mkdtemp(join(tmpdir(), "thsm-keys-"));
    custodians = await Promise.all(
      ["ann", "ben", "cy"].map(async (name) => {
        const out = join(root, name);
        await succeedThsm(["custodian", "create", "--name", name, "--out", out]);
        return join(out, `${name}.custodian.toml`);
      }),
    );
  });
  beforeEach(async () => (dir = await mkdtemp(join(root, "c"))));
  after(() => rm(root, { recursive: true }));

  const common = { name: "zones", port: 4222, syncAlways: true };
  const usual = { ...common, parties: 5, token: "dns", host: ["127.0.0.1"], tls: false, zone: "a" };
  const init = (flags: Partial<InitFlags> = {}) =>
    withCheapPin(() => initCluster({ ...usual, dir, ...flags }));
  const change = (flags: Partial<ChangeFlags>) =>
    changeCluster([], { dir, token: [], retire: [], ...flags });
  const written = () => readCluster(join(dir, "n1", "cluster.toml"));

  it("keeps the threshold and custodians across changes, and needs a new threshold if too few nodes remain for the old one", async () => {
    await init({ threshold: 4, custodians, custodianThreshold: 3 });
    const { keys } = await written();
    expect(keys).to.include({ threshold: 4, custodianThreshold: 3 });
    expect(keys?.custodians.map(({ name }) => name)).to.deep.equal(["ann", "ben", "cy"]);
    await failure(() => change({ retire: ["n4", "n5"] }), "ERR_INVALID_ARGUMENT");
    await change({ dealerless: true });
    expect((await written()).keys).to.deep.equal(keys);
    await change({ retire: ["n4", "n5"], threshold: 2 });
    expect((await written()).keys).to.deep.equal({ ...keys, threshold: 2 });
  });

  it("is the same when the cluster is created again from its members' public files, and its default threshold stays a majority of the nodes", async () => {
    await init();
    const digest = clusterDigest(await written());
    const parts = (await readPlan(dir)).parts.filter(({ role }) => role !== "provisioner");
    const fileOf = ({ name }: { name: string }): string => join(root, `${name}.public.toml`);
    for (const part of parts) await writeFile(fileOf(part), stringify(part), { mode: 0o644 });
    dir = join(dir, "next");
    const token = [{ name: "dns", clients: ["c1"] }];
    await createCluster(parts.map(fileOf), {
      ...common,
      out: dir,
      token,
      server: ["nats://127.0.0.1:4222"],
    });
    expect(clusterDigest(await written())).to.equal(digest);
    await change({ retire: ["n3", "n4", "n5"] });
    expect((await written()).keys?.threshold).to.equal(2);
  });

  it("is added to an existing cluster only with --dealerless, with advice to update the nodes first", async () => {
    await init({ dealerless: false });
    await change({ retire: ["n5"] });
    await failure(() => change({ custodians }), "ERR_INVALID_ARGUMENT");
    expect((await written()).keys).to.equal(undefined);
    const { steps } = await change({ dealerless: true });
    expect(steps.join("\n")).to.match(/^Upgrade every.*\n.*existing nodes.*\n.*the clients.*$/);
    expect((await written()).keys?.threshold).to.equal(3);
  });

  it("changes the digest of the cluster's configuration with each setting, and does not affect the digest while the section is absent", async () => {
    await init({ dealerless: false });
    const plain = await written();
    const members = plain.members.map((one) =>
      [one.role, one.name, one.identity.text, one.login, one.retired].join(" "),
    );
    const earlier = JSON.stringify([
      "zones",
      plain.nodes.map(({ name }) => name),
      members.toSorted(),
      ["dns c1"],
    ]);
    const digests = new Set([clusterDigest(plain)]);
    expect(digests).to.include(hash("sha256", `thsm/v1 cluster\0${earlier}`).slice(0, 32));
    for (const flags of [{}, { threshold: 4 }, { custodians }, { custodianThreshold: 3 }]) {
      await change({ dealerless: true, ...flags });
      digests.add(clusterDigest(await written()));
    }
    expect(digests.size).to.equal(5);
    await change({ dealerless: true, custodians: custodians.toReversed() });
    expect(digests).to.include(clusterDigest(await written()));
  });

  it("stays unchanged if a command specifies custodians that are invalid for a backup", async () => {
    await init();
    const plan = await readFile(join(dir, "plan.toml"), "utf8");
    for (const flags of [
      { custodianThreshold: 2 },
      { custodians: custodians.slice(2) },
      { custodians: [...custodians, ...custodians] },
      { custodians, custodianThreshold: 4 },
    ]) {
      await failure(() => change({ dealerless: true, ...flags }), "ERR_INVALID_ARGUMENT");
    }
    expect(await readFile(join(dir, "plan.toml"), "utf8")).to.equal(plan);
  });
});
