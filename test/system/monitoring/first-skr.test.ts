/** @module What the doctor and status make of a zone with an offline KSK that a real Knot cannot load. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { checkOwnKnot } from "../../health/own-knot.js";
import type { WatchedZone } from "../../../src/health/host/zones/zone-types.js";
import { watchZones } from "../../../src/health/host/zones/zone-watch.js";
import { DoctorRun } from "../../../src/health/host/doctor-run.js";
import { readApexes, isFirstCeremony } from "../../../src/health/host/zones/knot-zones.js";
import { checkSkrs } from "../../../src/health/host/zones/knot-supply.js";
import { processesOf } from "../../../src/health/host/services/processes.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { eventually } from "../../support/eventually.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";

const zone = "example.com.";

describe("the monitoring of a zone with an offline KSK that Knot cannot load", () => {
  const step = procedure();
  let dir: string, knotd: ChildProcess;
  let saved = new Map<string, WatchedZone>();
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

  async function warnings(): Promise<string[]> {
    const doctor = new DoctorRun("status").of("signer");
    const [running] = await processesOf("knotd", at("knot.conf"));
    const asked = await checkOwnKnot(doctor, at("doctor.conf"), running !== undefined, saved);
    const signer = { ...asked.signer, listeners: [], read: () => readApexes(at("doctor.conf")) };
    const zones = await watchZones(doctor, undefined, {}, [signer], saved);
    saved = new Map(zones.map((one) => [one.zone, one]));
    return doctor.warnings.map(({ warning, code, text }) => `${warning} ${code} ${text}`);
  }

  /** Knot keeps the keys in files, which is quicker. The doctor reads that it uses the token. */
  async function pretend(offline: "on" | "off"): Promise<void> {
    const keystore = `keystore:\n  - id: hsm\n    backend: pkcs11\n    config: "pkcs11:token=dns;pin-value=1 libthsm-pkcs11.so"\n`;
    const text = await readFile(at("knot.conf"), "utf8");
    const policy = `offline-ksk: ${offline}\n    keystore: hsm`;
    await writeFile(at("doctor.conf"), keystore + text.replace("offline-ksk: on", policy));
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
    await pretend("on");
    await writeFile(at("zone"), "@ 3600 SOA ns.example.net. . 1 3600 600 86400 300\n");
    await start(/serial: -/);
  });
  after(async () => {
    await stop();
    await rm(dir, { recursive: true });
  });

  step("reports no signing fault before the zone's first SKR", async () => {
    expect((await warnings()).join()).to.match(
      /^knot-setup KNOT_ZONE .* until you import an SKR .*instead$/,
    );
    await keymgr("knot.conf", "pregenerate", "+30d");
    expect((await warnings()).join()).to.match(/^knot-setup KNOT_NO_SKR .*ceremony.md\)$/);
  });

  step(
    "no longer treats the zone as awaiting its first ceremony after two weeks, or if Knot's key database has a KSK",
    async () => {
      const list = (await keymgr("knot.conf", "list")).toString();
      const after = (days: number): boolean =>
        isFirstCeremony(list, Date.now() + days * 86_400_000);
      expect([after(13), after(15)]).to.deep.equal([true, false]);
      await keymgr("ksk.conf", "generate", "ksk=yes");
      expect(isFirstCeremony(list + (await keymgr("ksk.conf", "list")).toString())).to.equal(false);
    },
  );

  step(
    "adds a note while a zone that uses the token also has private key files on disk",
    async () => {
      const notes = async (config: string): Promise<string> => {
        const doctor = new DoctorRun();
        await checkOwnKnot(doctor, at(config));
        return doctor.notes.join();
      };
      expect(await notes("doctor.conf")).to.include(`private key files of example.com in ${dir}`);
      const text = await readFile(at("doctor.conf"), "utf8");
      await writeFile(at("files.conf"), text.replace("keystore: hsm", ""));
      expect(await notes("files.conf")).to.not.include("key files");
      await rename(at("keys/keys"), at("moved"));
      expect(await notes("doctor.conf")).to.not.include("key files");
      await rename(at("moved"), at("keys/keys"));
    },
  );

  step("reports a fault if the zone is configured with an online KSK instead", async () => {
    await pretend("off");
    expect((await warnings()).join()).to.match(
      /^knot-fault KNOT_ZONE the zone example.com answers SERVFAIL/,
    );
  });

  step("reports a fault once the zone has had an SKR", async () => {
    await pretend("on");
    await writeFile(at("ksr"), await keymgr("knot.conf", "generate-ksr", "+0", "+30d"));
    await writeFile(at("skr"), await keymgr("ksk.conf", "sign-ksr", at("ksr")));
    await keymgr("knot.conf", "import-skr", at("skr"));
    expect((await warnings()).join()).to.match(
      /^knot-fault KNOT_ZONE the zone example.com answers SERVFAIL/,
    );
  });

  step("takes the first day of a ZSK that the SKR lacks as the SKR's deadline", async () => {
    const check = async (): Promise<DoctorRun> => {
      const doctor = new DoctorRun();
      const { listing } = (await checkOwnKnot(doctor, at("doctor.conf"))).signer.zones.get(zone)!;
      checkSkrs(doctor, [{ zone, listing }]);
      return doctor;
    };
    expect((await check()).facts.deadlines).to.deep.equal([]);
    const id = String(await keymgr("knot.conf", "generate", "publish=+1d", "active=+1y")).trim();
    for (const [days, expected] of [
      [22, []],
      [20, ["approvals-end"]],
    ] as const) {
      const time = Math.floor(Date.now() / 1000) + days * 86_400;
      await keymgr("knot.conf", "set", id, `active=${time}`);
      const doctor = await check();
      expect(doctor.facts.deadlines).to.deep.equal([
        { kind: "skr", subject: "example.com", timeMs: 1000 * time },
      ]);
      expect(doctor.warnings.map(({ warning }) => warning)).to.deep.equal(expected);
    }
    await keymgr("knot.conf", "delete", id);
  });

  step("reports a fault if Knot has signed the zone, and then lost its key database", async () => {
    await stop();
    await start(/serial: \d/);
    expect(await warnings()).to.deep.equal([]);
    await stop();
    await rm(at("keys"), { recursive: true });
    await start(/serial: -/);
    expect((await warnings()).join()).to.match(
      /^knot-fault KNOT_ZONE the zone example.com answers SERVFAIL/,
    );
  });

  step(
    "reports a fault if Knot has lost all its state, and still advises a restore if the monitoring has no record of the zone",
    async () => {
      await stop();
      for (const name of ["keys", "journal", "timers"]) await rm(at(name), { recursive: true });
      await start(/serial: -/);
      expect((await warnings()).join()).to.match(/^knot-fault KNOT_ZONE/);
      saved.clear();
      expect((await warnings()).join()).to.match(/^knot-setup KNOT_ZONE .*restore its key/);
    },
  );
});
