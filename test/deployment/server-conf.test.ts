import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { goalOf } from "../../src/agent/session.js";
import { growthFor } from "../../src/agent/stream-keeper.js";
import { agentConfigOf, readAgentConfig } from "../../src/deployment/agent-config.js";
import { installAgent, type AgentSettings } from "../../src/deployment/agent-files.js";
import { ofRole, readPlan } from "../../src/deployment/cluster-plan.js";
import { serverConfOf } from "../../src/deployment/server-conf.js";
import { packageFolder } from "../../src/base/package.js";
import { limitsFor } from "../../src/streams/layout/settings.js";
import { dayMs } from "../../src/base/util/durations.js";
import { AgentCluster } from "../support/agents.js";
import { failure } from "../support/errors.js";
import { succeed } from "../support/run.js";

for (const release of ["0.1.0", "0.2.0"]) {
  describe(`installing an agent over the server.conf of release ${release}`, () => {
    let root: string, dir: string, original: string, settings: AgentSettings;
    const install = async (text: string): Promise<void> => {
      await writeFile(join(dir, "server.conf"), text);
      await installAgent(dir, settings);
    };
    beforeEach(async () => {
      root = await mkdtemp(join(tmpdir(), "thsm-released-"));
      await succeed("tar", [
        "xzf",
        join(packageFolder, `test/released/${release}.tar.gz`),
        "--no-same-owner",
        "-C",
        root,
      ]);
      dir = join(root, "cluster/nats");
      original = (await readFile(join(dir, "server.conf"), "utf8")).replaceAll("@DIR@", root);
      const { plan, parts } = await readPlan(join(root, "cluster"));
      const members = (await readFile(join(root, "cluster/operator/cluster.toml"), "utf8")).replace(
        "[[auditor]]",
        `$&\narchiver = "${ofRole(parts, "auditor")[0]!.archiver}"`,
      );
      await writeFile(join(dir, "cluster.toml"), `${members}\n[roster]\nquorum = 3\n`, {
        mode: 0o644,
      });
      const { name, hosts = [] } = ofRole(parts, "server")[0]!;
      const { port, monitorPort, syncAlways = false, tls } = plan;
      const storeDir = plan.natsStoreDir.replace("@DIR@", root);
      settings = {
        name,
        host: hosts[0]!,
        hosts,
        port,
        monitorPort,
        syncAlways,
        tls,
        storeDir,
        provisioner: ofRole(parts, "provisioner")[0]!.login!,
        isNew: true,
      };
    });
    afterEach(() => rm(root, { recursive: true, force: true }));

    it("accepts the generated file, and creates no streams", async () => {
      await install(original);
      expect(await readFile(join(dir, "server.conf"), "utf8")).to.include("# agent agent-");
      expect(existsSync(join(dir, "agent.create-streams"))).to.equal(false);
    });

    it("accepts a permission that this release no longer grants, and drops it", async () => {
      await install(original.replace('"$JS.API.INFO"', '$&\n"thsm.v1.former"'));
      expect(await readFile(join(dir, "server.conf"), "utf8")).to.not.include("thsm.v1.former");
    });

    it("copies a manually raised max_file limit into agent.toml", async () => {
      await install(original.replaceAll(/max_file: \d+/g, "max_file: 7GB"));
      expect((await readAgentConfig(join(dir, "agent.toml"))).storage).to.equal(7 * 2 ** 30);
    });

    it("shows manual edits that it cannot keep, and leaves the file unchanged", async () => {
      const edits = {
        "- max_connections: 999": original.replace("max_connections: 256", "max_connections: 999"),
        '- "thsm.v1.own"': original.replace("subscribe: {", '$&\ndeny: [\n"thsm.v1.own"\n]'),
        "+ { nkey": original.replace(/# node n2\n[^]*?\} \}/, ""),
        "- { user: me, password: …\n": `${original}{ user: me, password: secret }\n`,
      };
      for (const [shown, text] of Object.entries(edits)) {
        expect((await failure(install(text), "ERR_CONFLICT")).message).to.include(shown);
        expect(await readFile(join(dir, "server.conf"), "utf8")).to.equal(text);
      }
    });
  });
}

describe("an agent's server.conf", () => {
  const site = new AgentCluster();
  after(() => site.close());

  it("drops a replaced node's login, and temporarily unlocked permissions, when they expire", async () => {
    await site.install();
    const until = new Date(Date.now() + dayMs).toISOString();
    const step = site.step({
      ...(await site.adding("node", "n4")),
      replaces: "n3",
      loginUntil: until,
    });
    site.cluster.adopt(site.cluster.roster!.successor(step, "untrusted"));
    const config = agentConfigOf(await readAgentConfig(site.path("s1/agent.toml")), {
      unlockedUntil: until,
    });
    const at = async (offsetMs: number): Promise<boolean[]> => {
      const { text } = await serverConfOf(
        site.path("s1"),
        config,
        site.cluster,
        Date.parse(until) + offsetMs,
      );
      return ["# node n3", '"thsm.v1.key.object.>"'].map((part) => text.includes(part));
    };
    expect(await at(-1)).to.deep.equal([true, true]);
    expect(await at(0)).to.deep.equal([false, false]);
    expect(await at(-30 * dayMs)).to.deep.equal([true, false]);
  });
});

describe("the agent's raising of the streams' size limits", () => {
  it("gives the storage that is reserved for keys only to THSM_KEY", () => {
    const sizes = limitsFor(2 ** 31);
    expect(growthFor(2 ** 31 + 2 ** 30, (one) => sizes[one], 2 ** 30)).to.deep.equal([
      ["keys", 2 ** 30],
    ]);
  });

  it("gives THSM_KEY all the storage reserved for keys, even if that far exceeds the other storage", () => {
    const [sizes, keys] = [limitsFor(2 ** 31), 20 * 2 ** 30];
    expect(growthFor(2 ** 31 + keys, (one) => sizes[one], keys)).to.deep.equal([["keys", keys]]);
  });

  it("waits until all agents reserve the same amount of storage for keys", () => {
    const common = (own: number | undefined, ...others: number[]) => {
      const config = { hosts: ["a", "b", "c"], host: "a", storage: 9, keyStorage: own };
      const peers = others.map((keyStorage) => ({ storage: 9, keyStorage }));
      return goalOf({ config } as never, peers as never).commonStorage;
    };
    expect([common(4, 4, 4), common(undefined, 0, 0)]).to.deep.equal([9, 9]);
    expect([common(undefined, 4, 4), common(4, 4, 0)]).to.not.include(9);
  });

  it("stays within the total storage if one stream is already oversized, and changes nothing on a second run", () => {
    const sizes = { ...limitsFor(2 ** 30), keys: 3 * 2 ** 30 };
    for (const [kind, bytes] of growthFor(2 ** 33, (one) => sizes[one])) sizes[kind] = bytes;
    expect(sizes.keys).to.equal(3 * 2 ** 30);
    expect(Object.values(sizes).reduce((sum, one) => sum + one)).to.be.within(
      0.98 * 2 ** 33,
      2 ** 33,
    );
    expect(growthFor(2 ** 33, (one) => sizes[one])).to.deep.equal([]);
    expect(growthFor(2 ** 30, (one) => sizes[one])).to.deep.equal([]);
  });
});
