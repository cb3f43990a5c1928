/** @module A program that checks the zones of this host's Knot, and prints that part of a report. It follows the test's clock, which the cluster does not. */
import { readFile, writeFile } from "node:fs/promises";
import { zoneFieldsOf } from "../../../src/health/host/zones/zone-lines.js";
import { checkKnot } from "../monitoring/zone-lab.js";

const file = "watched-zones.json";
const { run, saved } = await checkKnot(
  "/etc/knot/knot.conf",
  {},
  JSON.parse(await readFile(file, "utf8").catch(() => "[]")),
);
await writeFile(file, JSON.stringify(saved));
console.log(JSON.stringify(zoneFieldsOf(run.facts.zones, new Set())));
