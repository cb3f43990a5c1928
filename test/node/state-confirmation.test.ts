import { renameSync } from "node:fs";
import { cp, mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { requireConfirmedRollback } from "../../src/node/keys/state-confirmation.js";
import { askForReport } from "../../src/admin/console/state.js";
import { failure } from "../support/errors.js";
import type { StateReport } from "../../src/identity/approvals/requests.js";
import { AdminConsole } from "../support/console.js";
import { GuardRig } from "./guard-rig.js";
import { JointRig, keyId, nodes } from "./joint-rig.js";
import { memoryCluster } from "./memory-cluster.js";

describe("a node that has lost local state, and needs another node's confirmation code,", function () {
  this.timeout(60_000);
  let rig: JointRig, people: GuardRig;
  const fileOf = (node: string, name: string): string => join(rig.dataDir(node), name);
  const guardFile = `guards/${keyId}.state`;
  const custodyOf = (node: string) => rig.running.get(node)!.custody;
  const signersOfNew = async (): Promise<string[]> =>
    people.signers(await people.submit(people.signText()));

  async function ask(node: string, order: Partial<StateReport> = {}): Promise<StateReport> {
    const console = new AdminConsole(rig.dataDir(node));
    await console.confirm(order);
    await custodyOf(node).checkState();
    await rig.settle();
    return await console.report();
  }

  /** Returns the losses that remain. */
  async function confirm(node: string, witness: string): Promise<readonly string[]> {
    const [{ lost }, { code }] = [await ask(node), await ask(witness)];
    return (await ask(node, { lost, code })).lost;
  }

  async function takeInventory(): Promise<void> {
    for (const node of nodes) await custodyOf(node).checkState();
  }

  beforeEach(async () => {
    rig = await JointRig.start();
    people = new GuardRig(rig);
    await rig.deal(nodes);
  });
  afterEach(() => rig.close());

  describe("for a guarded key", () => {
    beforeEach(async () => {
      await people.decide(await people.submit(people.guardText()));
      await takeInventory();
    });

    for (const [how, damage] of Object.entries({
      deleted: (file: string) => rm(file),
      emptied: (file: string) => writeFile(file, ""),
    })) {
      it(`locks the key if its guard file is ${how}, until another node's code confirms the guard`, async () => {
        await damage(fileOf("n1", guardFile));
        for (let starts = 0; starts < 2; starts++) await rig.restart("n1", {});
        expect(custodyOf("n1").inventory.refusal).to.include("thsm node confirm");
        expect(await signersOfNew()).to.deep.equal(["n2", "n3"]);
        expect(await confirm("n1", "n1")).to.deep.equal([`guards/${keyId}`]);
        expect(await confirm("n1", "n2")).to.deep.equal([]);
        await rig.restart("n1", {});
        expect(await signersOfNew()).to.deep.equal(nodes);
        expect(people.signers(people.signText())).to.deep.equal([]);
        expect(rig.bodies.find(({ type }) => type === "node-recovered")?.["reason"]).to.include(
          "against n2",
        );
      });
    }

    it("signs nothing if its guard file is lost and NATS hides the guard, and gets no confirmation code from a node that knows the guard", async () => {
      expect(await custodyOf("n1").guardFiles.lostOnDisk()).to.deep.equal([]);
      await rm(fileOf("n1", guardFile));
      expect(await custodyOf("n1").guardFiles.lostOnDisk(), "for its health report").to.deep.equal([
        keyId,
      ]);
      await rig.rewrite(({ type }) => !/^(statement|guard)-/.test(type));
      expect(people.signers(people.signText())).to.deep.equal([]);
      expect(await ask("n2")).to.include({ code: "" });
      expect(await confirm("n1", "n2")).to.have.length(1);
    });

    it("gets no confirmation code while NATS hides the guard, even from a node whose own state for the key is damaged", async () => {
      await rm(fileOf("n1", guardFile));
      await writeFile(fileOf("n2", `erasures/${keyId}.state`), "{");
      await rig.rewrite(({ type }) => !/^(statement|guard)-/.test(type));
      expect(await ask("n2")).to.include({ code: "" });
    });

    it("detects a guard file that was reverted to before a veto, and gets no confirmation code while NATS hides the veto", async () => {
      await cp(fileOf("n1", guardFile), fileOf("n1", "older"));
      const vetoed = await people.submit(people.signText());
      await people.veto(vetoed);
      await takeInventory();
      await cp(fileOf("n1", "older"), fileOf("n1", guardFile));
      await rig.rewrite(({ type }) => type !== "statement-vetoed");
      expect(await confirm("n1", "n2")).to.have.length(1);
      expect(people.signers(vetoed)).to.deep.equal([]);
    });

    it("gets no confirmation code while NATS shows a vetoed guard as pending", async () => {
      await people.veto(await people.submit(people.guardText()));
      expect((await ask("n2")).code).to.not.equal("");
      await rig.rewrite(({ type }) => !/^statement-(vetoed|closed)/.test(type));
      expect(await ask("n2")).to.include({ code: "" });
    });

    it("refuses a confirmation code that was issued before a veto", async () => {
      const { code } = await ask("n2");
      await people.veto(await people.submit(people.signText()));
      await rm(fileOf("n1", guardFile));
      await rig.restart("n1", {});
      const { lost } = await ask("n1");
      expect((await ask("n1", { lost, code })).lost)
        .to.deep.equal(lost)
        .and.have.length(1);
    });
  });

  it("still signs, but deals no sub-shares, if its record of active dealings is lost", async () => {
    await takeInventory();
    await writeFile(fileOf("n1", "active"), "");
    await rig.restart("n1", {});
    expect(people.signers(people.signText())).to.deep.equal(nodes);
    await rig.attempt([1, 2]);
    expect(rig.senders("joint-dealt")).to.not.include("n1");
    expect(JSON.stringify(rig.bodies)).to.include("thsm node confirm");
    expect(await confirm("n1", "n3")).to.deep.equal([]);
    await rig.complete([1, 2]);
    expect(rig.senders("joint-confirmed")).to.have.members([...nodes]);
  });

  it("erases no share until its state is confirmed", async () => {
    await writeFile(fileOf("n1", `erasures/${keyId}.state`), "{");
    await rig.restart("n1", {});
    await rig.publish("alice", { type: "destroyed", proposal: rig.record.hash });
    expect(rig.shareCounts).to.deep.equal([1, 0, 0]);
    expect(await confirm("n1", "n2")).to.deep.equal([]);
    // Its administrator may have run `thsm node keep`.
    expect(rig.shareCounts).to.deep.equal([1, 0, 0]);
    expect(custodyOf("n1").kept.map(({ cause }) => cause)).to.deep.equal(["destroyed"]);
  });

  it("keeps a share whose dealing THSM_KEY lacks, even if all nodes have forgotten that the share was in use", async () => {
    const earlier = new Set(rig.bodies.map(({ type }) => type));
    await rig.complete([1, 2]);
    await takeInventory();
    await rig.rewrite(({ type }) => earlier.has(type));
    for (const node of nodes) {
      await writeFile(fileOf(node, "active"), "");
      await rig.restart(node, {});
    }
    for (const node of nodes)
      expect(await confirm(node, node === "n2" ? "n3" : "n2")).to.deep.equal([]);
    for (const node of nodes) await rig.restart(node, {});
    expect(rig.shareCounts).to.deep.equal([1, 1, 1]);
  });

  it("keeps the share of a first dealing whose activation NATS hides", async () => {
    await takeInventory();
    for (const node of nodes) await writeFile(fileOf(node, "active"), "");
    await rig.rewrite(({ type }) => !/activated|confirmed/.test(type));
    for (const node of nodes)
      expect(await confirm(node, node === "n2" ? "n3" : "n2")).to.deep.equal([]);
    await rig.publish("alice", { type: "abandoned", proposal: rig.record.hash, reason: "" });
    expect([rig.record.state, rig.shareCounts]).to.deep.equal(["abandoned", [1, 1, 1]]);
  });

  for (const [what, hidden] of Object.entries({
    guard: /^(statement|guard)-/,
    veto: /^statement-vetoed/,
  })) {
    it(`gets no confirmation code from a node without a share while NATS hides the ${what}`, async () => {
      await rig.close();
      people = new GuardRig((rig = await JointRig.start()));
      await rig.deal(["n1", "n2"]);
      await people.decide(await people.submit(people.guardText()), ["n1", "n2"]);
      const vetoed = await people.submit(people.signText());
      await people.veto(vetoed);
      await takeInventory();
      expect((await ask("n3")).code).to.not.equal("");
      await rm(fileOf("n1", guardFile));
      await rig.rewrite(({ type }) => !hidden.test(type));
      expect(await confirm("n1", "n3")).to.have.length(1);
      expect(people.signers(vetoed)).to.deep.equal([]);
    });
  }

  it("reports a damaged inventory of its state files, but needs no confirmation for that damage alone", async () => {
    await writeFile(fileOf("n1", "inventory"), "");
    await rig.restart("n1", {});
    expect(custodyOf("n1").inventory).to.deep.include({ lost: [] });
    expect(custodyOf("n1").inventory.damage).to.include("inventory");
  });

  it("locks every key if its rosters are gone", async () => {
    await writeFile(fileOf("n1", "inventory"), JSON.stringify({ counts: ["roster 2"] }));
    await rig.restart("n1", {});
    expect(people.signers(people.signText())).to.deep.equal(["n2", "n3"]);
  });

  it("starts after a rollback only with a confirmation code for the current end of its hash chain", async () => {
    const dataDir = rig.dataDir("n1");
    const { directory } = rig.running.get("n1")!;
    const start = (newest: number): Promise<void> =>
      requireConfirmedRollback(
        { node: "n1", cluster: memoryCluster().cluster, directory, dataDir },
        newest,
        "behind",
      );
    const enter = async (): Promise<void> => {
      const console = new AdminConsole(dataDir);
      await console.confirm({
        lost: (await console.report()).lost,
        code: (await ask("n2")).code,
      });
    };
    expect((await failure(start(9), "ERR_JOURNAL")).message).to.include("thsm node confirm");
    await enter();
    // The original is still running.
    await failure(start(10), "ERR_JOURNAL");
    await enter();
    await start(10);
    await rig.restart("n1", {});
    expect(people.signers(people.signText())).to.deep.equal(["n2", "n3"]);
    await custodyOf("n1").checkState();
    expect(people.signers(people.signText())).to.deep.equal(nodes);
  });

  for (const earlier of ["nothing", "a question"]) {
    it(`uses a confirmation code at its next start if the code arrives just after a failing start has read ${earlier}`, async () => {
      const dataDir = rig.dataDir("n1");
      const { table } = rig.running.get("n1")!.directory;
      const start = (afterReading: () => void): Promise<void> => {
        const directory = {
          get table(): typeof table {
            afterReading();
            return table;
          },
        };
        const { cluster } = memoryCluster();
        return requireConfirmedRollback({ node: "n1", cluster, directory, dataDir }, 9, "behind");
      };
      const [desk, order] = [fileOf("n1", "desk"), "confirmation.order"];
      await mkdir(desk, { mode: 0o700 });
      await new AdminConsole(desk).confirm({ lost: ["rollback-9"], code: (await ask("n2")).code });
      if (earlier === "a question") await new AdminConsole(dataDir).confirm({});
      const arrive = (): void => renameSync(join(desk, order), join(dataDir, order));
      await failure(start(arrive), "ERR_JOURNAL");
      await start(() => undefined);
    });
  }

  it("can issue a confirmation code for another node while the code that it received is still on its disk", async () => {
    const [dataDir, { code }] = [rig.dataDir("n1"), await ask("n1")];
    await new AdminConsole(dataDir).confirm({ code: (await ask("n2")).code });
    const removed = delay(200).then(() => custodyOf("n1").checkState());
    const asked = askForReport({ dataDir, configDir: dataDir }).finally(() => removed);
    expect(await asked).to.include({ code });
  });
});
