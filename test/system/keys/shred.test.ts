/** @module `thsm knot shred` with real backups, reports and a rehearsal. Knot has its key files in a directory of its own. */
import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, watch } from "node:fs";
import { cp, mkdir, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { findProgram } from "../../../src/base/process/find-program.js";
import { answered, createCustodians, keyFlagsOf } from "../../support/custodians.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { eventually } from "../../support/eventually.js";
import { chooseInstants, interrupt, undisturbed } from "../../support/interrupt.js";
import { installed, needs } from "../../support/needs.js";
import { succeed, type Outcome } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { TestBed } from "../../support/test-bed.js";

needs(installed("knotd")).describe("the destruction of Knot's key files", function () {
  this.timeout(300_000);
  const step = procedure();
  let scratch: TestBed, cluster: TestCluster;

  const at = (...names: string[]): string => join(cluster.dir, ...names);
  const path = (name: string): string => cluster.path("knot", name);
  const words = (command: string): string[] => ["knot", command, "--socket", path("knot.sock")];
  const knot = (command: string): Promise<Outcome> => cluster.thsm(...words(command));
  const knotc = async (...args: string[]): Promise<string> =>
    (await succeed(findProgram("knotc")!, ["-s", path("knot.sock"), ...args])).text;
  const files = (): string[] => readdirSync(path("private")).toSorted();

  const configure = (policy: string): Promise<void> =>
    writeFile(
      path("knot.conf"),
      `server:\n  rundir: ${path("")}\n  background-workers: 1\ndatabase:\n  storage: ${path("")}
keystore:
  - id: files
    config: ../private
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-value=${cluster.pin} ${cluster.module}"
policy:\n  - id: own\n    ${policy}
template:
  - id: default
    file: ${path("zone")}
    zonefile-sync: -1
    dnssec-signing: on
    dnssec-policy: own
zone:\n  - domain: a.test\n  - domain: b.test\n`,
    );

  async function report(role: string, host?: string): Promise<void> {
    const preload = new URL(`../../support/other-host.js?${host}`, import.meta.url).href;
    const program = [...(host ? [`--import=${preload}`] : []), thsmProgram];
    const command = [...program, "doctor", "--report", at(role, `${role}.toml`)];
    await succeed(process.execPath, command, { env: cluster.env });
  }

  async function expectKept(reason: string): Promise<void> {
    const before = files();
    const { code, text } = await knot("shred");
    expect([code, files()], text).to.deep.equal([3, before]);
    expect(text).to.include(reason);
  }

  before(async () => {
    scratch = new TestBed();
    const custodians = await createCustodians(scratch, ["anna", "bert"]);
    cluster = await TestCluster.start({ parties: 4, threshold: 3, custodians });
    // The test decides when the auditor runs.
    await cluster.processes.stop("archive");
    await mkdir(path(""));
    const apex = "$TTL 60\n@ SOA ns.invalid. host.invalid. 1 1h 1h 1w 60\n@ NS ns.invalid.\n";
    await writeFile(path("zone"), apex);
    await configure("keystore: files");
    cluster.spawn("knotd", findProgram("knotd")!, ["-c", path("knot.conf")], cluster.env);
    await eventually("Knot's socket", async () => existsSync(path("knot.sock")));
    await eventually(
      "the zones",
      async () => (await knotc("zone-status")).match(/serial: \d/g)?.length === 2,
    );
    await configure("keystore: files\n    manual: on");
    await knotc("-b", "reload");
  });
  after(async () => {
    await cluster.close();
    await scratch.close();
  });

  step(
    "follows an import that finds them there, and that does not call the keys safe",
    async () => {
      const { code, text } = await knot("import");
      expect([code, files().length], text).to.deep.equal([0, 4]);
      expect(text).to.include(
        "not safe in the cluster, because its backup is not known to be on two",
      );
      await configure("keystore: hsm\n    manual: on");
      await knotc("-b", "reload");
    },
  );

  step("is not needed for an audit of the zone, which knows of the former signatures", async () => {
    const audit = async (): Promise<Outcome> => {
      await knotc("-b", "zone-flush", "a.test", "+outdir", path("out"));
      return await cluster.thsm("audit", "zone", path("out/zone"));
    };
    await mkdir(path("out"));
    const before = await audit();
    expect(before.code, before.text).to.equal(3);
    expect(before.text)
      .to.match(/^NOT CHECKED/m)
      .and.not.match(/^FINDING/m);
    await knotc("-b", "zone-sign");
    const after = await audit();
    expect(after.code, after.text).to.equal(0);
    const configs = [at("client", "client.toml"), path("knot.conf")];
    await cluster.thsm("doctor", "--report", ...configs);
    await report("auditor");
    const { text } = await cluster.thsm("audit", "list", "--zone", "A.Test");
    expect(text)
      .to.match(/a\.test\.? KSK \d+/)
      .and.not.include("b.test");
  });

  step(
    "waits for a copy of the backups on another machine, and then for the rehearsal",
    async () => {
      await eventually("the auditor's copies", async () => {
        await cluster.thsm("audit", "archive", "--as", at("auditor", "auditor.toml"));
        return (
          readdirSync(at("auditor", "backup")).filter((one) => one.endsWith(".backup")).length === 4
        );
      });
      await report("auditor");
      await expectKept("not known to be on two running machines");
      await report("auditor", "other");
      await expectKept("no rehearsal");
      await report("client");
      expect((await cluster.thsm("status")).text).to.match(
        /^imported keys .*: safe in the cluster$/m,
      );
      const rehearse = ["backup", "restore", "--rehearse", "--exchange", cluster.path("exchange")];
      const { code, text } = await answered(
        (onScreen) => cluster.thsmOnScreen(onScreen, ...rehearse, at("client", "backup")),
        ["anna", "bert"].map((name) => keyFlagsOf(scratch, name)),
      );
      expect(code, text).to.equal(0);
    },
  );

  step("notices that this host has lost its backups since its last report", async () => {
    await report("client");
    await report("auditor", "other");
    await rename(at("client", "backup"), at("client", "aside"));
    await expectKept("not known to be on two running machines");
    await cp(at("client", "aside"), at("client", "backup"), { recursive: true });
  });

  step(
    "stops while nodes are down or lack their shares, and so does the advice to switch",
    async () => {
      await cluster.kill("n3");
      await cluster.kill("n4");
      const { code, text } = await knot("import");
      expect(code, text).to.equal(3);
      expect(text).to.include("the cluster cannot sign with");
      await cluster.startNode("n3");
      await expectKept("not all of its nodes confirm their shares");
      const shares = at("nodes", "n4", "data", "keys");
      await rename(shares, `${shares}.aside`);
      await cluster.startNode("n4");
      await expectKept("not all of its nodes confirm their shares");
      await cluster.kill("n4");
      await rm(shares, { recursive: true, force: true });
      await rename(`${shares}.aside`, shares);
      await cluster.startNode("n4");
    },
  );

  step("is finished by a repetition, wherever it was killed", async () => {
    await cp(path("private"), path("saved"), { recursive: true });
    const reset = async (): Promise<void> => {
      await cp(path("saved"), path("private"), { recursive: true });
      await report("auditor", "other");
    };
    await reset();
    const options = { env: cluster.env, only: /^(start|running|exit)/ };
    const names = new Set(files());
    const watcher = watch(path("private"), (_, name) => names.add(name!));
    const whole = await undisturbed(words("shred"), options).finally(() => watcher.close());
    // A repetition would not know a file that has been renamed.
    expect(names.size).to.equal(4);
    expect([whole.code, files()], whole.text).to.deep.equal([0, []]);
    const repeat = async (): Promise<void> => {
      const { code, text } = await knot("shred");
      expect([code, files()], text).to.deep.equal([0, []]);
    };
    for (const instant of chooseInstants("knot shred", whole, 1, [/^running .*xargs/])) {
      await reset();
      expect((await interrupt(words("shred"), instant, options)).code).to.equal(-1);
      await repeat();
    }

    // This is what a kill between two removals leaves.
    await reset();
    const [gone, overwritten] = files();
    await rm(join(path("private"), gone!));
    await writeFile(join(path("private"), overwritten!), randomBytes(4096));
    await repeat();
    await knotc("-b", "zone-sign");
  });
});
