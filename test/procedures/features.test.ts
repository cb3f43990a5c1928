/** @module The table of features and the servers' common settings, on a cluster whose services do not run. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "smol-toml";
import { agentConfigOf, readAgentConfig } from "../../src/deployment/agent-config.js";
import { fittedStorage, sizeForZones } from "../../src/deployment/key-storage.js";
import { protectionsOf } from "../../src/node/config.js";
import { rotatedStreams } from "../../src/streams/layout/eviction.js";
import { limitsFor } from "../../src/streams/layout/settings.js";
import { parseBundle } from "../../src/deployment/bundle.js";
import { missingFeatures, readFeatureFacts } from "../../src/deployment/feature-state.js";
import { features, serverSettingsFeature, type Feature } from "../../src/deployment/features.js";
import type { HostRole } from "../../src/deployment/layouts.js";
import { partLine, readPart } from "../../src/deployment/public-part.js";
import {
  agreedSettings,
  differingServers,
  stricter,
} from "../../src/deployment/server-settings.js";
import { openWorkstation, saveWorkstation } from "../../src/deployment/workstation.js";
import { RosterChange } from "../../src/identity/roster-change.js";
import { createCluster } from "../../src/procedures/cluster/create.js";
import {
  requireNoOtherProposal,
  stepsFor,
  takeSteps,
} from "../../src/procedures/cluster/upgrade.js";
import { existingIdentity, generateIdentity } from "../../src/procedures/identity.js";
import { findHosts } from "../../src/procedures/join/host.js";
import { install } from "../../src/procedures/join/install.js";
import { review } from "../../src/procedures/join/review.js";
import { setValue } from "../../src/procedures/join/set-value.js";
import { changeRoster } from "../../src/procedures/roster/change.js";
import { proposalOf } from "../../src/procedures/roster/proposal.js";
import { releaseNeededFor } from "../../src/procedures/roster/releases.js";
import { failure } from "../support/errors.js";
import { reservePort } from "../support/ports.js";

describe("the management of a cluster's optional features and NATS server settings", function () {
  this.timeout(120_000);
  const hosts = Object.entries({
    s1: "server",
    n1: "node",
    n2: "node",
    ns: "client",
    aud: "auditor",
  } as const);
  let dir: string, code: string | undefined;
  const at = (...names: string[]): string => join(dir, ...names);
  const flags = (more: object) => ({ dir: at("admin"), token: [], retire: [], ...more });

  async function enroll(role: HostRole, name: string) {
    const more = { server: { host: ["127.0.0.1"] }, node: { state: at(`${name}-state`) } };
    const own = { role, name, out: at(name), ...more[role as keyof typeof more] };
    return await readPart(
      (await generateIdentity(own, () => Promise.resolve("48291673-59302784"))).publicPart,
    );
  }

  async function joinOn(name: string, settings = false): Promise<string> {
    const bundle = parseBundle(await readFile(at("admin/cluster.bundle"), "utf8"), "bundle");
    const host = (await findHosts(at(name), at(`${name}-state`)))[0]!;
    const reviewed = await review(host, bundle, { settings });
    await install(host, bundle, reviewed, { wait: 0, settings, state: at(`${name}-state`) });
    return reviewed.lines.join("\n");
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-features-"));
    const parts = await Promise.all(hosts.map(([name, role]) => enroll(role, name)));
    ({ code } = await createCluster(parts.map(partLine), {
      out: at("admin"),
      name: "zones",
      token: [{ name: "dns", clients: ["ns"] }],
      port: await reservePort(),
      syncAlways: true,
      bundles: true,
    }));
    for (const [name] of hosts) await joinOn(name);
  });
  after(() => rm(dir, { recursive: true }));

  it("turns every feature on for every host of a new cluster", async () => {
    for (const [name, role] of [...hosts, ["admin/workstation", "operator"] as const]) {
      const facts = await readFeatureFacts(role, at(name));
      const hasRoundTags = facts.cluster.keys?.roundTags === true;
      expect(missingFeatures({ ...facts, hasRoundTags }), name).to.deep.equal([]);
    }
  });

  it("does not enroll a node over private keys, or repeat the line of one whose keys are gone", async () => {
    const node = { role: "node", name: "n9", out: at("n9") } as const;
    const create = (state: string) =>
      generateIdentity({ ...node, state }, () => Promise.resolve(""));
    const before = await readFile(at("ns", "identity.json"));
    for (const state of [at("ns"), at("n1-state")])
      expect(await create(state).catch(String)).to.include("already has");
    expect(await readFile(at("ns", "identity.json"))).to.deep.equal(before);
    await create(at("n9-state"));
    await rm(at("n9-state"), { recursive: true });
    expect(await existingIdentity({ ...node, state: at("n9-state") }).catch(String)).to.include(
      "lacks the private keys",
    );
  });

  it("leaves an older node's keys where they are if thsm join only writes a lost cluster.toml", async () => {
    const config = await readFile(at("n2", "node.toml"));
    await writeFile(at("n2-state", "identity.json"), "a plain identity", { mode: 0o600 });
    await setValue(at("n2", "node.toml"), "identityFile", at("n2-state", "identity.json"));
    await rm(at("n2", "cluster.toml"));
    await joinOn("n2");
    expect(await readFile(at("n2", "node.toml"), "utf8")).to.include("identityFile");
    await rm(at("n2-state", "identity.json"));
    await writeFile(at("n2", "node.toml"), config);
  });

  it("does not turn a feature on if it would stop a node from signing, or if a machine's release is too old", async () => {
    const facts = {
      ...(await readFeatureFacts("node", at("n1"))),
      files: { "node.toml": { requireConstantTime: false } },
    };
    const stateWith = (hasConstantTime: boolean, ...older: string[]) =>
      stepsFor({ ...facts, hasConstantTime }, () => older).find(
        ({ feature }) => feature.name === "requireConstantTime",
      )?.state;
    expect([stateWith(true), stateWith(false), stateWith(true, "n2")]).to.deep.equal([
      "here",
      "blocked",
      "blocked",
    ]);
  });

  it("takes a missing line for the safe value, and asks about the two that give something up", async () => {
    const missingIn = async (role: HostRole, name: string) => {
      const facts = await readFeatureFacts(role, at(name));
      const files = Object.fromEntries(Object.keys(facts.files).map((file) => [file, {}]));
      return missingFeatures({ ...facts, files }, true);
    };
    expect(await missingIn("node", "n1")).to.deep.equal([]);
    expect(await missingIn("server", "s1")).to.deep.equal([]);
    expect(await missingIn("client", "ns")).to.deep.equal(["stayUnlocked", "automaticBackups"]);
    const { cluster } = await readFeatureFacts("node", at("n1"));
    expect(protectionsOf({}, cluster)).to.deep.equal({
      destroyDelayDays: 7,
      requireConstantTime: true,
    });
    const unset = {
      syncAlways: undefined,
      monitorPort: undefined,
      host: "a.example",
      hosts: ["a.example"],
    };
    expect(agentConfigOf(await readAgentConfig(at("s1/agent.toml")), unset)).to.include({
      syncAlways: true,
      monitorPort: 8222,
    });
  });

  it("lets evicting streams refuse only if they are archived, below half full, and safe to trim", async () => {
    const own = await readFeatureFacts("server", at("s1"));
    const three = { roster: own.cluster.roster, keys: own.cluster.keys, servers: ["a", "b", "c"] };
    const stateWith = (last: object, more: object = {}) => {
      const streams = rotatedStreams.map((stream, i) =>
        Object.assign({ stream, bytes: 49, maxBytes: 100 }, i === 2 && last),
      );
      const files = { "agent.toml": { whenFull: "evict" } };
      return stepsFor(
        { ...own, cluster: three, files, streams, isArchived: true, ...more },
        () => [],
      ).find(({ feature }) => feature.name === "refuse")?.state;
    };
    expect([
      stateWith({}),
      stateWith({ deniesPurge: true }, { cluster: own.cluster }),
    ]).to.deep.equal(["here", "here"]);
    expect([
      stateWith({ bytes: 50 }),
      stateWith({ deniesPurge: true }),
      stateWith({}, { isArchived: false }),
      stateWith({}, { streams: undefined }),
    ]).to.deep.equal(["blocked", "blocked", "blocked", "blocked"]);
  });

  it("sizes the streams for two signings of a million delegations, unless the disk is too small", () => {
    const { natsBytes: storage = 0, keyStorage = 0 } = sizeForZones({}, 5);
    const { requests, shares, audit } = limitsFor(storage, keyStorage);
    // docs/reference/performance.md has the bytes of a signature.
    expect(Math.min(requests / 672, shares / 3108, audit / 859)).to.be.above(2 * 1_200_000);
    const fitted = (gibibytes: number) =>
      (fittedStorage({ storage, keyStorage }, gibibytes * 2 ** 30)! - keyStorage) / 2 ** 30;
    expect([40, 32, 10, 1].map(fitted)).to.deep.equal([16, 8, 4, 2]);
    expect(fittedStorage({ storage: 2 ** 40, keyStorage }, 1), "a chosen size").to.equal(2 ** 40);
  });

  it("requires the newer release for a roster field that was added after 0.5.0, although the first roster already requires 0.5.0", async () => {
    const { rosters } = await openWorkstation(at("admin"));
    const table = features as Feature[];
    table.push({
      name: "later",
      release: "0.10.0",
      effect: "",
      rosterFields: ["replaces"],
      steps: [],
    });
    try {
      expect(releaseNeededFor({ dealers: [] }, rosters)).to.equal(undefined);
      expect(releaseNeededFor({ dealers: [], replaces: "n1" }, rosters)).to.equal("0.10.0");
    } finally {
      table.pop();
    }
  });

  it("knows which release introduced each roster field that 0.3.0 lacks", () => {
    const first =
      "version predecessor nonce byHand add settings retire reinstate replaces loginUntil tokens quorum archiving";
    const later = features.flatMap(({ rosterFields = [] }) => rosterFields);
    expect(Object.keys(new RosterChange())).to.have.members([...first.split(" "), ...later]);
  });

  it("computes the same confirmation code for the bundle if servers.toml is missing", async () => {
    await rm(at("admin/servers.toml"));
    expect((await saveWorkstation(await openWorkstation(at("admin")))).code).to.equal(code);
  });

  it("gives a replacement server the settings that all servers share, and lets no later bundle weaken them", async () => {
    const chosen = { whenFull: undefined, retention: "365d", storage: 2 ** 35 };
    await changeRoster([], flags({ ...chosen, whenFull: "refuse" }));
    expect(await readFile(at("admin/plan.toml"), "utf8")).to.not.match(/retention|evict/);
    await rm(at("s1"), { recursive: true });
    await changeRoster([await enroll("server", "s1")], flags({}));
    expect(await joinOn("s1")).to.include("--when-full refuse --retention 365d");
    expect(await readAgentConfig(at("s1/agent.toml"))).to.include(chosen);
    await changeRoster([], flags({ whenFull: "evict", retention: "1h" }));
    await joinOn("s1", true);
    expect(await readAgentConfig(at("s1/agent.toml"))).to.include(chosen);
  });

  it("refuses a total storage size below the size of the key stream, and refuses to adopt settings from stopped servers", async () => {
    await failure(changeRoster([], flags({ storage: 2 ** 21 })), "ERR_INVALID_ARGUMENT");
    await failure(changeRoster([], flags({ serverSettings: true })), "ERR_CONFLICT");
  });

  it("adopts a setting only if a majority of the servers has it, and names the server that differs", () => {
    const running = ["1h", "2d", "48h"].map((retention, i) => ({ server: `s${i + 1}`, retention }));
    expect(agreedSettings(running.slice(0, 1), 3)).to.deep.equal({});
    const texts = differingServers(running, agreedSettings(running, 3), "another");
    expect(texts).to.have.lengthOf(1);
    expect(texts[0]).to.match(/s1 has --retention 1h.*--retention 2d/);
  });

  it("adopts the running servers' settings only if they protect the audit log better", () => {
    const [weak, strong] = [
      { whenFull: "evict", retention: "1s", storage: 1, keyStorage: 0 },
      { whenFull: "refuse", retention: "365d", storage: 2, keyStorage: 1 },
    ] as const;
    expect([stricter(weak, strong), stricter(strong, weak)]).to.deep.equal([strong, strong]);
  });

  it("does not let thsm cluster upgrade replace a pending proposal", async () => {
    await proposalOf(await openWorkstation(at("admin")), [], flags({ quorum: 2 }));
    const [host] = await findHosts(at("admin/workstation"));
    await failure(takeSteps(host!, serverSettingsFeature.steps, 0), "ERR_CONFLICT");
    await proposalOf(await openWorkstation(at("admin")), [], flags({ backupCopies: false }));
    await failure(requireNoOtherProposal(at("admin"), []), "ERR_CONFLICT");
    await requireNoOtherProposal(
      at("admin"),
      features.flatMap(({ steps }) => steps),
    );
  });

  it("inserts a top-level setting above the tables of a TOML file", async () => {
    await writeFile(at("any.toml"), "a = 1\n[table]\nb = 2\n");
    await setValue(at("any.toml"), "b", true);
    expect(parse(await readFile(at("any.toml"), "utf8"))).to.deep.equal({
      a: 1,
      b: true,
      table: { b: 2 },
    });
  });
});
