/** @module Kills `thsm cluster change` and `thsm cluster upgrade` on a running cluster, and repeats them. */
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { currentMembers } from "../../../src/admin/dev/layout.js";
import { parseBundle } from "../../../src/deployment/bundle.js";
import { parseProposal, proposalHash } from "../../../src/identity/roster-change.js";
import { AdminConsole } from "../../support/console.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { auditAndClose } from "../../support/final-audit.js";
import { chooseInstants, interrupt, type Interrupted } from "../../support/interrupt.js";
import { configOf } from "../../support/new-nodes.js";
import type { Outcome } from "../../support/run.js";
import { until } from "../../support/until.js";
import { verdictsOn } from "./verdicts.js";

describe("a killed command on the workstation, when it is repeated", function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  const text = (file: string): Promise<string> => readFile(join(cluster.dir, file), "utf8");
  const newest = async () => (await currentMembers(cluster.dir)).roster!;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  /** The nodes approve the workstation's latest proposal, unless it is in force. */
  async function approve(): Promise<void> {
    const { proposal } = JSON.parse(await text("proposal.json")) as { proposal: string };
    if (parseProposal(proposal).predecessor !== (await newest()).hash) return;
    const hash = proposalHash(proposal);
    for (const node of ["n1", "n2"])
      await (await AdminConsole.open(configOf(cluster, node))).approveRoster(hash);
    await until("the roster is in force", async () => (await newest()).hash === hash);
  }

  async function approved<T extends Outcome>(
    start: (onScreen: (text: string) => void) => Promise<T>,
  ): Promise<T> {
    let [screen, approving] = ["", undefined as Promise<void> | undefined];
    const outcome = await start((more) => {
      if ((screen += more).includes("thsm node approve")) approving ??= approve();
    });
    await approving;
    return outcome;
  }

  /** Each command undoes the other, so they take turns. */
  const commands = {
    change: ["change", "--no-backup-copies", "--destroy-delay=0", "--wait=2"],
    upgrade: ["upgrade", "--yes", "--wait=2"],
  };

  /** With `at`, the command is killed there, and repeated. */
  async function take(
    name: keyof typeof commands,
    at: number = Infinity,
  ): Promise<{ first: Interrupted; result: object }> {
    const words = ["cluster", ...commands[name], "--dir", cluster.dir];
    const before = (await newest()).version;
    const first = await approved((onScreen) =>
      interrupt(words, at, { env: cluster.env, onScreen }),
    );
    const last =
      at === Infinity ? first : await approved((show) => cluster.thsmOnScreen(show, ...words));
    expect(last.code, `${name} killed at ${first.instants.at(-1)}: ${last.text}`).to.equal(0);
    const { file, cluster: bundled } = parseBundle(await text("cluster.bundle"), "the bundle");
    const { hash, version, backupCopies } = await newest();
    const names = await Promise.all(
      [".", "workstation", "provisioner"].map((one) => readdir(join(cluster.dir, one))),
    );
    const result = {
      rosters: version - before,
      backupCopies,
      isBundleCurrent: bundled.roster?.hash === hash,
      bundle: [file.proposal, file.settings, file.nats],
      plan: await text("plan.toml"),
      names: names.map((all) => all.filter((one) => !/\.roster-\d+\.json$/.test(one))),
      unstored: names
        .map((all) => version - all.filter((one) => /\.roster-\d+\.json$/.test(one)).length)
        .slice(1),
      verdicts: await verdictsOn(cluster, join(cluster.dir, "workstation")),
    };
    return { first, result };
  }

  it("finishes thsm cluster change and thsm cluster upgrade as an undisturbed run does", async () => {
    // The first upgrade also records the servers' settings.
    await cluster.thsmJson("cluster", ...commands.upgrade, "--dir", cluster.dir);
    const whole = { change: await take("change"), upgrade: await take("upgrade") };
    // The windows between plan.toml and the bundle, and between the approval and the bundle.
    const always = [/^rename .*cluster\.bundle/, /^rename .*workstation\/cluster\.roster/];
    const instants = {
      change: chooseInstants("change", whole.change.first, 2),
      upgrade: chooseInstants("upgrade", whole.upgrade.first, 1, always),
    };
    for (let i = 0; i < Math.max(instants.change.length, instants.upgrade.length); i++)
      for (const name of ["change", "upgrade"] as const) {
        const { first, result } = await take(name, instants[name][i]);
        const when = `${name} killed at ${instants[name][i]}, ${first.instants.at(-1)}`;
        expect(result, when).to.deep.equal(whole[name].result);
      }
  });

  it("gives the bundle the deletion delay, if thsm cluster upgrade has no other step", async () => {
    const words = ["cluster", "upgrade", "--yes", "--skip=backupCopies", "--dir", cluster.dir];
    await cluster.thsmJson("cluster", "change", "--dir", cluster.dir, "--destroy-delay=0");
    const only = /^renamed .*plan\.toml/;
    expect((await interrupt(words, 1, { env: cluster.env, only })).code).to.equal(-1);
    await cluster.thsmJson(...words);
    const { file } = parseBundle(await text("cluster.bundle"), "the bundle");
    expect(file.settings.destroyDelayDays).to.equal(7);
  });
});
