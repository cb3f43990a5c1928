/** @module The KSK rollover of docs/guides/knot.md and the takeover of docs/guides/standby.md, with a caching resolver as the judge. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { compile } from "../../support/compile.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { need, needs, slow } from "../../support/needs.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { until } from "../../support/until.js";
import { dig } from "../ceremony/resolver.js";
import { isInstalled, type Changes, type Program } from "../ceremony/site.js";
import { hour } from "../ceremony/watched-zone.js";
import { startSecondDaemon } from "../programs/second-daemon.js";
import { createSigner, ServedZone, type Signer } from "./served-zone.js";

/** One step of a rollover with the guide's policy, and a margin. */
const rolloverStep = 2 * hour + 60;

describe("a zone behind a secondary and a caching resolver", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let standbyConf: string;
  let zone: ServedZone;
  let standby: Signer;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      async prepare(created) {
        const pin = (await readFile(join(created.dir, "client", "pin"), "utf8")).trim();
        await writeSecondConfig(created, await addSecondClient(created, "dns", pin));
      },
    });
    standbyConf = await startSecondDaemon(cluster, "dns");
    await compile("test/system/ceremony/clock.c", cluster.path("clock.so"), ["-shared", "-fPIC"]);
  });
  afterEach(() => Promise.all([zone?.active.stop(), standby?.stop()]));
  after(() => cluster?.close());

  describe("with the installed Knot", () => procedures("Knot"));
  needs(slow, need(isInstalled("Knot 3.4"), "bin/setup --with-knot")).describe(
    "with Knot 3.4",
    () => procedures("Knot 3.4"),
  );

  function procedures(program: Program): void {
    beforeEach(async () => {
      zone = await ServedZone.start(cluster, program);
    });

    it("stays valid through a KSK rollover", () => rollKsk());

    needs(slow).it("becomes bogus if the confirmation does not wait for the DS TTL", async () => {
      expect((await rejection(rollKsk({ "86400": "3600" }), Error)).message).to.include(
        "status: SERVFAIL",
      );
    });

    it("keeps every update through a takeover and a return", async () => {
      await addStandby(program);
      await zone.update();
      await copy();
      expect(await dig(standby.port, "update0.example.com TXT")).to.include("registered");
      // The secondary's serial is now higher than the standby's.
      await zone.update();
      await zone.update();
      await takeOver();
      await zone.active.guide("knot").follow("Roll the ZSK");
      await zone.check();
      expect(await zone.tags("ZSK")).to.have.length(2);
      await copy();
      // Both servers now use one serial for different data.
      await standby.shell("knotc -b zone-sign example.com");
      await zone.update();
      await takeOver();
    });

    needs(slow).it("loses updates if the takeover omits the published zone", async () => {
      await addStandby(program);
      await zone.update();
      const failed = await rejection(
        takeOver({ "install --backup": "exit; install --backup" }),
        Error,
      );
      expect(failed.message).to.match(/status: NXDOMAIN|the secondary's refresh/);
    });

    needs(slow).it(
      "stays valid if the last copy has missed any one step of a rollover",
      async () => {
        await addStandby(program);
        const miss = async (step: () => Promise<unknown>): Promise<void> => {
          await copy();
          await step();
          await zone.check();
          await zone.update();
          await takeOver();
        };
        for (const role of ["ZSK", "KSK"] as const) {
          const [old] = await zone.tags(role);
          const begin = (): Promise<string> => zone.active.guide("knot").follow(`Roll the ${role}`);
          await miss(begin);
          await begin();
          await zone.check();
          await miss(() => zone.wait(rolloverStep));
          if (role === "ZSK") await miss(() => zone.wait(rolloverStep));
          else {
            await miss(() => zone.replaceDs());
            await miss(confirmDs);
            await confirmDs();
          }
          await zone.wait(rolloverStep);
          expect(await zone.tags(role))
            .to.have.length(1)
            .and.not.include(old);
        }
      },
    );

    needs(slow).it("stays valid if the last copy has missed whole rollovers", async () => {
      await addStandby(program);
      const old = { ZSK: await zone.tags("ZSK"), KSK: await zone.tags("KSK") };
      await zone.active.guide("knot").follow("Roll the ZSK");
      await zone.check();
      // This copy lists the next ZSK as inactive, and lacks the next KSK.
      await copy();
      await zone.wait(rolloverStep);
      await zone.wait(rolloverStep);
      await rollKsk();
      for (const role of ["ZSK", "KSK"] as const) {
        const [tag = ""] = await zone.tags(role);
        const { text } = await cluster.thsm("key", "show", tag);
        const [, id] = /^id +(\w+)/m.exec(text) ?? [];
        const changes = {
          CKA_ID: id ?? expect.fail(text),
          OLD_TAG: old[role].join(),
          ...(role === "KSK" && { "ksk=no zsk=yes": "ksk=yes zsk=no" }),
        };
        await standby.guide("standby", changes).follow("Update the keys of an old copy");
      }
      await takeOver();
      await zone.wait(rolloverStep);
    });

    needs(slow).it("continues from the operator's own zone files", async () => {
      await addStandby(program);
      await zone.active.shell("knotc -b zone-sign example.com");
      await zone.check();
      const file = "/var/lib/knot/example.com.zone";
      await takeOver({
        "kdig @": `sed 's/hostmaster 1/hostmaster 100/' ${file} >published.zone; exit; kdig @`,
      });
      await copy();
      await takeOver();
      await zone.active.shell(`sed 's/hostmaster 100/hostmaster 200/' ${file}.~1~ >${file}
        printf 'update%s 0 TXT registered\\n' 0 1 >>${file}; knotc -b zone-reload example.com`);
      await zone.update();
      await zone.active.stop();
      await zone.active.start();
      await zone.update();
    });
  }

  async function rollKsk(changes: Changes = {}): Promise<void> {
    const [old] = await zone.tags("KSK");
    await zone.active.guide("knot").follow("Roll the KSK");
    await zone.check();
    // The resolver fetches the old DS record just before the parent replaces it.
    await zone.wait(25 * hour);
    await zone.replaceDs();
    await confirmDs(changes);
    await zone.wait(rolloverStep);
    expect(await zone.tags("KSK"))
      .to.have.length(1)
      .and.not.include(old);
  }

  /** The page's `sleep` moves the zone's clock. */
  async function confirmDs(changes: Changes = {}): Promise<void> {
    const guide = zone.active.guide("knot", { ...changes, "sleep ": "sh nap " });
    await writeFile(
      guide.path("nap"),
      "echo $1 >seconds; while [ -s seconds ]; do sleep 0.05; done",
    );
    await writeFile(guide.path("seconds"), "");
    let hasEnded = false;
    await Promise.all([
      guide.follow("Confirm the new DS record").finally(() => (hasEnded = true)),
      until("the confirmation", async () => {
        const seconds = await readFile(guide.path("seconds"), "utf8");
        if (seconds !== "")
          await zone.wait(Number(seconds)).finally(() => writeFile(guide.path("seconds"), ""));
        return hasEnded;
      }),
    ]);
    await zone.check();
  }

  async function addStandby(program: Program): Promise<void> {
    standby = await createSigner(cluster, program, {
      ...zone.clock.env,
      THSM_PKCS11_CONF: standbyConf,
    });
    await standby.guide("standby").follow("Add the host");
    await standby.start();
    await copy();
  }

  async function copy(): Promise<void> {
    const archive = cluster.path("backup.tar");
    await zone.active.guide("standby").follow("Back up the zone");
    await zone.active.shell(`tar -C /var/lib/knot -cf ${archive} backup`);
    await standby.shell(`tar -C /var/lib/knot -xf ${archive}`);
    await standby.guide("standby").follow("Restore the zone");
    await standby.settle();
  }

  /** The former primary then returns as the standby. */
  async function takeOver(changes: Changes = {}): Promise<void> {
    await zone.active.stop();
    [zone.active, standby] = [standby, zone.active];
    const guide = zone.active.guide("standby", {
      ...changes,
      "192.0.2.53": `127.0.0.1 -p ${zone.secondary.port}`,
    });
    await guide.follow("Fetch the published zone");
    await guide.follow("Load the published zone");
    await zone.secondary.setPrimary(zone.active.port);
    await zone.check();
    await guide.follow("Resume the rollovers");
    await zone.check();
    await zone.update();
    await standby.guide("standby").follow("Add the host");
    await standby.start();
  }
});
