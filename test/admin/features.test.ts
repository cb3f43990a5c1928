/** @module The steps of `thsm cluster upgrade` and the servers' common settings, on a cluster whose services do not run. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { parse } from "smol-toml";
import { agentConfigOf, readAgentConfig } from "../../src/deployment/agent-config.js";
import { fittedStorage, sizeForZones } from "../../src/deployment/key-storage.js";
import { NodeFile } from "../../src/node/config.js";
import { rotatedStreams } from "../../src/streams/layout/eviction.js";
import { limitsFor } from "../../src/streams/layout/settings.js";
import { parseBundle } from "../../src/deployment/bundle.js";
import type { HostRole } from "../../src/deployment/layouts.js";
import { partLine, readPart } from "../../src/deployment/public-part.js";
import {
  agreedSettings,
  differingServers,
  stricter,
} from "../../src/deployment/server-settings.js";
import { openWorkstation, saveWorkstation } from "../../src/deployment/workstation.js";
import { createCluster } from "../../src/admin/cluster/create.js";
import {
  clientSteps,
  nodeSteps,
  serverSteps,
  workstationSteps,
  type Observed,
  type Step,
} from "../../src/admin/cluster/upgrade-steps.js";
import { requireNoOtherProposal, takeSteps } from "../../src/admin/cluster/upgrade.js";
import { readCluster } from "../../src/identity/cluster.js";
import { existingIdentity, generateIdentity } from "../../src/admin/join/identity.js";
import { findHosts } from "../../src/admin/join/host.js";
import { install } from "../../src/admin/join/install.js";
import { review } from "../../src/admin/join/review.js";
import { setValue } from "../../src/admin/join/set-value.js";
import { changeRoster } from "../../src/admin/roster/change.js";
import { proposalOf } from "../../src/admin/roster/proposal.js";
import { custodiansToPropose } from "../../src/admin/cluster/keys-plan.js";
import { unpack } from "../released/releases.js";
import { failure } from "../support/errors.js";
import { reservePort } from "../support/ports.js";

const quiet = {
  findings: [],
  nodes: [],
  hasRoundTags: true,
  server: "2.15.4",
} as unknown as Observed;
const names = (steps: readonly Step[]): string[] =>
  steps.map(({ name, obstacle }) => (obstacle === undefined ? name : `${name} is blocked`));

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
  const at = (...path: string[]): string => join(dir, ...path);
  const read = async (file: string) => parse(await readFile(at(file), "utf8"));
  const members = () => readCluster(at("n1/cluster.toml"));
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
    }));
    for (const [name] of hosts) await joinOn(name);
  });
  after(() => rm(dir, { recursive: true }));

  it("turns every feature on for every host of a new cluster", async () => {
    const [{ plan }, cluster] = [await openWorkstation(at("admin")), await members()];
    expect([
      ...workstationSteps(plan, cluster, quiet),
      ...serverSteps(await read("s1/agent.toml"), cluster, quiet),
      ...nodeSteps(await read("n1/node.toml"), false),
      ...clientSteps(await read("ns/client.toml"), await read("ns/pkcs11d.toml"), quiet),
    ]).to.deep.equal([]);
  });

  it("allows large requests only if every server and member is known to run this release", async () => {
    const [{ plan }, { servers, roster }] = [await openWorkstation(at("admin")), await members()];
    const older = {
      servers,
      roster: { members: roster!.members, backupCopies: true, custodians: {} },
    } as never;
    const obstacle = (changes: Record<string, object> = {}, heartbeat = "0.7.0"): unknown => {
      const machines = hosts.map(([name, role]) => {
        return { name, role, state: "reporting", software: "0.7.0-dev", ...changes[name] };
      });
      const nodes = [{ node: "n2", software: heartbeat }];
      const [step] = workstationSteps(plan, older, { ...quiet, machines, nodes } as never);
      expect(step?.command).to.equal("cluster change --large-requests");
      return step?.obstacle;
    };
    expect(obstacle()).to.equal(undefined);
    expect(obstacle({ aud: { software: "0.10.0" } })).to.equal(undefined);
    const stale = { ...quiet, findings: [{ code: "restart-needed" }] } as never;
    expect(workstationSteps(plan, older, stale)[0]?.obstacle).to.include("restart");
    const replaced = { name: "n0", role: "node", retired: true, loginUntil: "2999-01-01" };
    const handing = {
      servers,
      roster: { members: [replaced], backupCopies: true, custodians: {} },
    };
    expect(workstationSteps(plan, handing as never, quiet)[0]?.obstacle).to.include("on n0.");
    expect(obstacle({}, "0.6.0")).to.include("on n2.");
    for (const [name] of hosts.filter(([one]) => one !== "n2")) {
      for (const change of [{ software: "0.6.0" }, { software: undefined }, { state: "missing" }])
        expect(obstacle({ [name]: change })).to.include(`on ${name}.`);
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

  it("does not turn a feature on if the host could not run with it, or cannot tell", async () => {
    const agent = { syncAlways: false };
    const client = { automaticBackups: true };
    expect(
      names([
        ...serverSteps(agent, await members(), quiet),
        ...serverSteps(agent, await members(), { ...quiet, server: "2.9.10" }),
        ...clientSteps(client, undefined, { ...quiet, hasRoundTags: false }),
        ...clientSteps(client, undefined, { findings: [] } as unknown as Observed),
      ]),
    ).to.deep.equal(["syncAlways", "roundTags"].flatMap((one) => [one, `${one} is blocked`]));
  });

  it("takes a missing line for the safe value, and asks about the two that give something up", async () => {
    const cluster = await members();
    expect([...nodeSteps({}, false), ...serverSteps({}, cluster, quiet)]).to.deep.equal([]);
    const asked = clientSteps({}, {}, quiet).filter(({ weakens }) => weakens !== undefined);
    expect(names(asked)).to.deep.equal(["stayUnlocked", "automaticBackups"]);
    expect(new NodeFile()).to.include({
      destroyDelayDays: 7,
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
    const { roster } = await members();
    const isOffered = (last: object, more: object = {}, servers = ["a", "b", "c"]): boolean => {
      const streams = rotatedStreams.map((stream, i) =>
        Object.assign({ stream, bytes: 49, maxBytes: 100 }, i === 2 && last),
      );
      const status = {
        ...quiet,
        streams,
        deadlines: [{ kind: "archive" }],
        ...more,
      } as unknown as Observed;
      const steps = serverSteps({ whenFull: "evict" }, { roster, servers }, status);
      return names(steps).includes("refuse");
    };
    expect([isOffered({}), isOffered({ deniesPurge: true }, {}, ["a"])]).to.not.include(false);
    expect([
      isOffered({ bytes: 50 }),
      isOffered({ deniesPurge: true }),
      isOffered({}, { deadlines: [] }),
      isOffered({}, { findings: [{ code: "archive-overdue" }] }),
      isOffered({}, { streams: undefined }),
    ]).to.not.include(true);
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
    const host = { role: "workstation", name: "workstation", dir: at("admin") } as const;
    const steps = [{ name: "backupCopies", action: "", command: "cluster change" }] as const;
    await failure(takeSteps(host, steps, 0), "ERR_CONFLICT");
    await proposalOf(await openWorkstation(at("admin")), [], flags({ backupCopies: false }));
    await failure(requireNoOtherProposal(at("admin"), []), "ERR_CONFLICT");
    await requireNoOtherProposal(at("admin"), steps);
  });

  it("proposes the workstation's custodians if the roster has none", async () => {
    await unpack("0.4.0-roster", at("old"), "ns/cluster.toml");
    const old = await openWorkstation(at("old/admin"));
    const [step] = workstationSteps(old.plan, { roster: old.rosters.at(-1), servers: [] }, quiet);
    expect(step?.command).to.equal("cluster change --custodian-threshold 2");
    const { custodians = [] } = (await custodiansToPropose(old, { custodianThreshold: 2 })) ?? {};
    expect(custodians.map(({ name }) => name)).to.have.members(["one", "two", "three"]);
    await failure(custodiansToPropose(old, { custodianThreshold: 4 }), "ERR_INVALID_ARGUMENT");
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
