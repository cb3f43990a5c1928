/** @module Real Knots with key files, and a name server's check of their zones. It needs no cluster. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { examineKnot } from "../../../src/health/host/signers.js";
import { DoctorRun } from "../../../src/health/host/doctor-run.js";
import type { ZoneSettings } from "../../../src/health/host/zones/watched-zones.js";
import type { WatchedZone } from "../../../src/health/host/zones/zone-types.js";
import { watchZones } from "../../../src/health/host/zones/zone-watch.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { succeed } from "../../support/run.js";
import { until } from "../../support/until.js";

export function zoneFile(serial: number, ...records: string[]): string {
  return [
    "$TTL 3600",
    `@ SOA ns.invalid. Host.invalid. ${serial} 1h 1h 1w 1h`,
    "@ NS NS.invalid.",
    ...records,
    "",
  ].join("\n");
}

export async function checkKnot(
  file: string,
  settings: ZoneSettings,
  known: WatchedZone[],
): Promise<{ run: DoctorRun; saved: WatchedZone[] }> {
  const [run, saved] = [new DoctorRun("report"), new Map(known.map((one) => [one.zone, one]))];
  const knot = (await examineKnot(run, [file], { saved, settings }, { allowsSha1: false }))!.signer;
  return { run, saved: await watchZones(run, undefined, settings, [knot], saved) };
}

export class ZoneLab {
  readonly dir: string = mkdtempSync(join(tmpdir(), "thsm-zones-"));
  saved: WatchedZone[] = [];
  run: DoctorRun = new DoctorRun();
  readonly #knots = new Map<string, ChildProcess>();

  put(file: string, text: string): Promise<void> {
    return writeFile(join(this.dir, file), text);
  }

  async shell(script: string): Promise<string> {
    return (
      await succeed("sh", ["-ec", `cd ${this.dir}; PATH=$PATH:/usr/sbin; ${script}`], {
        timeoutMs: 600_000,
      })
    ).text.trim();
  }

  /** `more` continues NAME.conf in the default template, and `before` precedes that. */
  async start(name: string, listen: string, more: string, before = ""): Promise<void> {
    const home = join(this.dir, name);
    await this.stop(name);
    await mkdir(home, { recursive: true });
    await this.put(
      `${name}.conf`,
      `server:\n  rundir: ${home}\n  listen: [${listen}]\n  tcp-io-timeout: 20000\n  tcp-remote-io-timeout: 20000
database:\n  storage: ${home}\nlog:\n  - target: stdout\n    any: info\n  - target: ${home}.log\n    any: info\n${before}
template:\n  - id: default\n    storage: ${this.dir}\n    zonefile-sync: -1\n${more}\n`,
    );
    const knot = spawn(findProgram("knotd")!, ["-c", `${home}.conf`]);
    knot.stdout.resume();
    this.#knots.set(name, knot);
    await this.shell(`knotc -c ${name}.conf conf-check`);
    await until(
      `${name} has started`,
      async () => (await this.shell(`knotc -c ${name}.conf status || true`)) === "Running",
      600_000,
    );
  }

  async stop(name: string): Promise<void> {
    const knot = this.#knots.get(name);
    if (knot?.kill() === true) await once(knot, "exit");
  }

  /** Checks the zones of the Knot named `signer`, and returns their causes. */
  async check(settings: ZoneSettings): Promise<Record<string, string>> {
    const { run, saved } = await checkKnot(join(this.dir, "signer.conf"), settings, this.saved);
    [this.run, this.saved] = [run, JSON.parse(JSON.stringify(saved))];
    return Object.fromEntries(
      run.facts.zones.map(({ watched, cause = "valid" }) => [watched.zone.slice(0, -1), cause]),
    );
  }

  async close(): Promise<void> {
    await Promise.all([...this.#knots.keys()].map((name) => this.stop(name)));
    await rm(this.dir, { recursive: true });
  }
}
