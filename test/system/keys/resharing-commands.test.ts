/** @module An operator's commands in a cluster of three nodes. The advice that they print works. */
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import type { KeyInfo } from "../../../src/client/index.js";
import { readKeys } from "../../../src/health/cluster/key-state.js";
import { exposuresOf } from "../../../src/keys/exposure.js";
import type { KeyRecord } from "../../../src/keys/key-record.js";
import { openMember } from "../../../src/streams/members/member.js";
import { StreamReader } from "../../../src/streams/access/read.js";
import { approvalFingerprint } from "../../../src/identity/approvals.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { run } from "../../support/run.js";
import { until } from "../../support/until.js";
import { configOf, shownAt, startServing } from "../../support/new-nodes.js";
import { clusterStatus } from "../../../src/health/index.js";
import { keyRules } from "../../../src/health/cluster/rules/keys.js";
import { clusterOf, findInKeys } from "../../health/view-fixture.js";

describe("the thsm commands for keys that the nodes generate and reshare", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let config: string;
  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    config = cluster.env["THSM_CONFIG"] ?? "";
  });
  after(() => cluster.close());

  const generate = (label: string, algorithm = "ed25519"): Promise<KeyInfo> =>
    cluster.thsmJson("key", "generate", "--label", label, "--algorithm", algorithm, "--dealerless");
  const show = (key: string): Promise<KeyInfo> => cluster.thsmJson("key", "show", key);
  const approve = (node: string, ...flags: string[]) =>
    cluster.thsm("--config", configOf(cluster, node), "node", "approve", ...flags);
  const warningsOn = async (keyId: string): Promise<string> =>
    (await clusterStatus(config)).findings
      .filter(({ keys, text }) => keys?.includes(keyId) ?? text.includes(keyId.slice(0, 8)))
      .map(({ text }) => text)
      .join("\n");

  /** n1 and n3 approve. Returns the screens of the requester and of n1's administrator. */
  async function redeal(words: string, ...flags: string[]): Promise<[string, string]> {
    const running = cluster.thsm(...words.split(" "), "--reason", words);
    const { hash } = await shownAt(configOf(cluster, "n1"), words);
    await shownAt(configOf(cluster, "n3"), words);
    const shown = await approve("n1");
    const answer = ["--kind", "redeal", "--code", approvalFingerprint([hash]), "--confirm"];
    await Promise.all(["n1", "n3"].map((node) => approve(node, ...flags, ...answer)));
    const { code, text } = await running;
    expect(code, text).to.equal(0);
    return [text, shown.text];
  }

  async function loseShare(keyId: string, how: "missing" | "damaged"): Promise<string> {
    await cluster.processes.stop("n2");
    const file = join(cluster.dir, "nodes", "n2", "data", "keys", `${keyId}.share`);
    await (how === "missing" ? rm(file) : writeFile(file, "damaged"));
    await startServing(cluster, "n2");
    await until("status reports it", async () => (await warningsOn(keyId)).includes("node n2"));
    return await warningsOn(keyId);
  }

  async function records(): Promise<KeyRecord[]> {
    const member = await openMember(config);
    try {
      return [
        ...(await readKeys(member, new StreamReader(member.connection), undefined)).tracker.all(),
      ];
    } finally {
      await member.connection.close();
    }
  }

  it("generate and refresh a P-256 key that no machine has held", async () => {
    await generate("ecdsa", "p256");
    await cluster.thsmJson("key", "refresh", "--all");
    expect(await show("ecdsa")).to.deep.include({ epoch: 1, exposures: [] });
    expect((await cluster.thsm("key", "show", "ecdsa")).text).to.match(/exposure +none/);
    for (const words of ["key redeal ecdsa --dealer", "key move n1 n1 --dealer"]) {
      expect((await cluster.thsm(...words.split(" "))).text).to.include("never release");
    }
  });

  it("warn if a generation falls back to a dealer, and need --allow-dealer to approve a redeal through a dealer", async () => {
    const names = ["ann", "ben"];
    for (const name of names)
      await cluster.thsm("custodian", "create", "--name", name, "--out", cluster.path(name));
    const files = names.map((name) => cluster.path(name, `${name}.custodian.toml`));
    const original = await readFile(config, "utf8");
    await writeFile(
      config,
      `${original}\ncustodians = ${JSON.stringify(files)}\nbackupDirectory = "backup"\n`,
    );
    try {
      const words = ["key", "generate", "--label", "dealt", "--algorithm", "ed25519"];
      expect((await cluster.thsm(...words, "--dealerless")).text).to.include(
        "ERR_REFUSED_BY_POLICY",
      );
      expect((await cluster.thsm(...words)).text).to.match(
        /warning: .*does not list custodian ann/,
      );
      expect((await cluster.thsm("--config", config, "doctor")).text).to.include(
        "does not list custodian ann",
      );
    } finally {
      await writeFile(config, original);
    }
    const [screen, shown] = await redeal("key redeal dealt --dealer", "--allow-dealer");
    expect(screen).to.include("released their shares");
    expect(shown).to.match(/DEALER: client c1 .*--allow-dealer/);
    await redeal("key redeal dealt");
    const { exposures } = await show("dealt");
    expect(exposures.map(({ kind, client, isCertain }) => [kind, client, isCertain])).to.deep.equal(
      [
        ["dealt", "c1", true],
        ["redealt", "c1", true],
      ],
    );

    let asked = "";
    const running = cluster.thsmOnScreen(
      (text) => (asked += text),
      "key",
      "redeal",
      "dealt",
      "--dealer",
      "--reason",
      "typed",
    );
    const fingerprint = (): string | undefined => /administrators of .*: (.{39})/.exec(asked)?.[1];
    await until("it shows the fingerprint", () => fingerprint() !== undefined);
    const command = `"${process.execPath}" "${thsmProgram}" --config ${configOf(cluster, "n1")} node approve`;
    const type = (answer = "") =>
      run("script", ["-qec", command, "/dev/null"], { input: `${answer}\n` });
    expect((await type(fingerprint())).text).to.include("specify --allow-dealer");
    await type("reject");
    expect((await running).text).to.include("n1 refused it");
  });

  for (const how of ["missing", "damaged"] as const) {
    it(`replace a ${how} share as thsm status advises`, async () => {
      const { keyId } = await generate(how);
      const advice = await loseShare(keyId, how);
      const commands = advice.match(/key redeal KEY( --\w+ \w+(,\w+)*)+/g) ?? [];
      expect(commands, advice).to.deep.equal(["key redeal KEY --repair n2"]);
      const [screen, shown] = await redeal(commands[0]!.replace("KEY", keyId));
      expect(screen).to.include("no machine reconstructs").and.not.include("released");
      expect(shown).to.match(/method +resharing.*\nNEWCOMER +n2/);
      if (how === "damaged") {
        expect(await warningsOn(keyId)).to.include("thsm node erase");
        await cluster.thsmJson(
          "--config",
          configOf(cluster, "n2"),
          "node",
          "erase",
          keyId,
          "--yes",
        );
      }
      await until("no warning is left", async () => (await warningsOn(keyId)) === "");
      await cluster.thsmJson("key", "refresh", keyId);
      expect(await show(keyId)).to.deep.include({
        parties: ["n1", "n2", "n3"],
        threshold: 2,
        exposures: [],
      });
    });
  }

  it("advise no redeal for a 3-of-3 key that has lost a share", async () => {
    const { keyId } = await generate("all three", "p256");
    expect(await loseShare(keyId, "missing"))
      .to.include("no backup")
      .and.not.include("key redeal");
    await cluster.thsmJson("key", "destroy", keyId);
  });

  it("warn if a node's confirmation of its share is missing for one of many keys, or is invalid for a new key", async () => {
    const { keyId } = await generate("confirmed");
    const record = (await records()).find((one) => one.keyId === keyId) ?? expect.fail("no key");
    const changed = (id: string, fields: object): KeyRecord => ({
      ...record,
      keyId: id,
      dealing: { ...record.dealing, ...fields },
    });
    const { proofs } = record.dealing;
    const { findings } = findInKeys(keyRules, clusterOf(), [
      changed("silent", { confirmed: new Set([1, 3]) }),
      ...Array.from({ length: 1000 }, () => changed(keyId, { proofs: new Map(proofs) })),
      changed("false", { proofs: new Map(proofs).set(2, proofs.get(1) ?? "") }),
    ]);
    expect(findings.map(({ code, keys }) => [code, keys])).to.deep.equal([
      ["key-unconfirmed", ["silent", "false"]],
    ]);
    // The record still requires `dealerless`.
    expect(exposuresOf(changed(keyId, { protocol: "generation" }))).to.have.lengthOf(1);
  });

  it("still list the keys while a key generation is unfinished or abandoned", async () => {
    const client = await cluster.client();
    const pid = await cluster.pidOf("n2");
    const cancel = new AbortController();
    const expectListings = async (state: string): Promise<void> => {
      await until(`the key is ${state}`, async () =>
        (await records()).some((one) => one.label === "blank" && one.state === state),
      );
      expect(JSON.stringify(await cluster.thsmJson("key", "list"))).not.to.include("blank");
      await cluster.thsmJson("key", "list", "--destroyed");
      expect((await clusterStatus(config)).margins.map(({ label }) => label)).not.to.include(
        "blank",
      );
    };
    try {
      const onProgress = (): void => void process.kill(pid, "SIGSTOP");
      const ended = client
        .generateKey({
          token: "dns",
          label: "blank",
          algorithm: "ed25519",
          signal: cancel.signal,
          onProgress,
        })
        .catch(() => "failed");
      await until("it is proposed", async () =>
        (await records()).some(({ label }) => label === "blank"),
      );
      await cluster.thsmJson("key", "list");
      cancel.abort();
      expect(await ended).to.equal("failed");
      await expectListings("abandoned");
    } finally {
      process.kill(pid, "SIGCONT");
      await client.close();
    }
  });
});
