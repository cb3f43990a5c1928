/** @module What the doctor and status make of a zone with an offline KSK that a real Knot cannot load. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { DoctorRun } from "../../../src/diagnosis/host/doctor-run.js";
import { checkZones, isFirstCeremony } from "../../../src/diagnosis/host/knot-zones.js";
import { processesOf } from "../../../src/diagnosis/host/processes.js";
import { findProgram } from "../../../src/process/find-program.js";
import { currentUser } from "../../../src/process/users.js";
import { eventually } from "../../support/eventually.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";

const zone = "example.com.";

describe("a zone with an offline KSK that Knot has not loaded", () => {
  const step = procedure();
  let dir: string, knotd: ChildProcess;
  const at = (name: string): string => join(dir, name);
  const keymgr = async (config: string, ...words: string[]): Promise<Buffer> =>
    (await succeed(findProgram("keymgr")!, ["-c", at(config), zone, ...words])).stdout;

  const configure = (file: string, database: string): Promise<void> =>
    writeFile(
      at(file),
      `server:
  rundir: ${dir}
database:
  storage: ${dir}
  kasp-db: ${database}
policy:
  - id: offline
    manual: on
    offline-ksk: on
    dnskey-ttl: 1h
    zone-max-ttl: 1h
zone:
  - domain: ${zone}
    file: ${at("zone")}
    zonefile-sync: -1
    zonefile-load: difference
    dnssec-signing: on
    dnssec-policy: offline
`,
    );

  async function warnings(offline: string[]): Promise<string[]> {
    const doctor = new DoctorRun("status");
    const configFile = at("knot.conf");
    const [running] = await processesOf("knotd", configFile);
    const application = {
      name: "Knot",
      configFile,
      user: currentUser(),
      running,
      zones: [zone],
      offline,
      databases: [at("keys"), at("journal")],
      pin: undefined,
    };
    await doctor.about("knot-fault", () => checkZones(doctor, application, true));
    return doctor.warnings.map(({ warning, code, text }) => `${warning} ${code} ${text}`);
  }

  async function start(state: RegExp): Promise<void> {
    knotd = spawn(findProgram("knotd")!, ["-c", at("knot.conf")], { stdio: "ignore" });
    await eventually(`a zone with ${state.source}`, async () => {
      const { text } = await run(findProgram("knotc")!, ["-c", at("knot.conf"), "zone-status"]);
      return state.test(text) && !/running|pending/.test(text);
    });
  }

  async function stop(): Promise<void> {
    if (knotd.kill()) await once(knotd, "exit");
  }

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-skr-"));
    await configure("knot.conf", "keys");
    await configure("ksk.conf", "ksk");
    await writeFile(at("zone"), "@ 3600 SOA ns.example.net. . 1 3600 600 86400 300\n");
    await start(/serial: -/);
  });
  after(async () => {
    await stop();
    await rm(dir, { recursive: true });
  });

  step("casts no doubt on signing before its first SKR", async () => {
    expect((await warnings([zone])).join()).to.match(
      /^knot-setup KNOT_ZONE .* until you import an SKR .*instead$/,
    );
    await keymgr("knot.conf", "pregenerate", "+30d");
    expect((await warnings([zone])).join()).to.match(/^knot-setup KNOT_NO_SKR .*ceremony.md\)$/);
  });

  step("is a warning on every machine again after two weeks, or beside a KSK", async () => {
    const list = (await keymgr("knot.conf", "list")).toString();
    const after = (days: number): boolean => isFirstCeremony(list, Date.now() + days * 86_400_000);
    expect([after(13), after(15)]).to.deep.equal([true, false]);
    await keymgr("ksk.conf", "generate", "ksk=yes");
    expect(isFirstCeremony(list + (await keymgr("ksk.conf", "list")).toString())).to.equal(false);
  });

  step("is a fault if its KSK is online", async () => {
    expect((await warnings([])).join()).to.match(
      /^knot-fault KNOT_ZONE these zones are not loaded/,
    );
  });

  step("is a fault once it has had an SKR", async () => {
    await writeFile(at("ksr"), await keymgr("knot.conf", "generate-ksr", "+0", "+30d"));
    await writeFile(at("skr"), await keymgr("ksk.conf", "sign-ksr", at("ksr")));
    await keymgr("knot.conf", "import-skr", at("skr"));
    expect((await warnings([zone])).join()).to.match(
      /^knot-fault KNOT_ZONE these zones are not loaded/,
    );
  });

  step("is a fault if Knot has signed it, and then lost the key database", async () => {
    await stop();
    await start(/serial: \d/);
    await stop();
    await rm(at("keys"), { recursive: true });
    await start(/serial: -/);
    expect((await warnings([zone])).join()).to.match(
      /^knot-fault KNOT_ZONE these zones are not loaded/,
    );
  });

  step("is still a warning on every machine if Knot has lost all its files", async () => {
    await stop();
    for (const name of ["keys", "journal", "timers"]) await rm(at(name), { recursive: true });
    await start(/serial: -/);
    expect((await warnings([zone])).join()).to.match(/^knot-setup KNOT_ZONE .*restore its key/);
  });
});
