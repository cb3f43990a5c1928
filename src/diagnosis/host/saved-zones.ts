/** @module The keys of Knot's zones from earlier reports, because one run lists only a few zones. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { writeFileDurably } from "../../identity/secret-file.js";
import { zoneForm } from "../../streams/machine-report.js";
import { readSmallFile } from "../../util/small-file.js";
import { formatZone, parseZone } from "../key-names.js";
import type { ListedZone } from "./facts.js";

/** systemd creates the directory for thsm-report.service, and only root can write to it. */
const file = "/var/lib/thsm-report/zones";
const maxBytes = 32 << 20;
/** `supply` has a line of its own, which release 0.4.0 skips. */
const entryForm = /^(\d{1,13}) (.*)(?:\nsupply (\d{1,13}))?$/gm;

export async function readSavedZones(): Promise<ListedZone[]> {
  const text = (await readSmallFile(file, maxBytes).catch(() => "")).toString();
  return [...text.matchAll(entryForm)].flatMap(([, time, line = "", end]) =>
    zoneForm.test(line)
      ? Object.assign(parseZone(line), {
          listedMs: Number(time),
          supplyEndMs: Number(end) || undefined,
        })
      : [],
  );
}

/** The file is only a cache, so a failure is ignored. */
export async function saveZones(zones: readonly ListedZone[]): Promise<void> {
  if (!existsSync(dirname(file)) || (zones.length === 0 && !existsSync(file))) return;
  const lines = zones.map(
    (one) =>
      `${one.listedMs} ${formatZone(one)}\n${one.supplyEndMs === undefined ? "" : `supply ${one.supplyEndMs}\n`}`,
  );
  await writeFileDurably(file, lines.join(""), 0o644).catch(() => undefined);
}
