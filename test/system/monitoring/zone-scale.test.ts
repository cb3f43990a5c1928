/** @module The checks of many zones with two secondaries and a parent. THSM_TEST_ZONES sets their number. */
import { expect } from "chai";
import { zoneFieldsOf } from "../../../src/health/host/zones/zone-lines.js";
import { reservePort } from "../../support/ports.js";
import { ZoneLab, zoneFile } from "./zone-lab.js";

describe("the zone check on a name server with many zones", function () {
  this.timeout(3_600_000);
  const zones = Array.from(
    { length: Number(process.env["THSM_TEST_ZONES"] ?? 2000) },
    (_, i) => `customer-${i}.test`,
  );
  let lab: ZoneLab;
  after(() => lab?.close());

  it("queries the signer for every health report, and covers the other DNS servers within six reports", async () => {
    lab = new ZoneLab();
    const ports = await Promise.all([1, 2, 3, 4].map(() => reservePort()));
    const [signer = "", resolver = "", ...secondaries] = ports.map((port) => `127.0.0.1@${port}`);
    const list = `    journal-content: none\nzone:${zones.map((zone) => `\n  - domain: ${zone}`).join("")}`;
    await lab.put("plain", zoneFile(1, "www A 192.0.2.1", "mail A 192.0.2.2", "@ MX 1 mail"));
    await lab.start("signer", signer, `    file: plain\n    dnssec-signing: on\n${list}`);
    await lab.put("test.zone", zoneFile(1));
    await lab.shell(`mkdir signed; knotc -c signer.conf -t 0 zone-read -- | awk '
      { zone = substr($1, 2, length($1) - 2); $1 = ""; file = "signed/" zone "zone" }
      file != last { close(last); last = file } { print substr($0, 2) >file }
      $4 == "CDS" { print zone, "NS ns.invalid.\\n" zone, "DS", $5, $6, $7, $8 }' >>test.zone`);
    await lab.start("parent", resolver, "zone:\n  - domain: test");
    for (const [i, address] of secondaries.entries())
      await lab.start(`secondary${i}`, address, `    file: signed/%s.zone\n${list}`);
    const starts: number[] = [];
    let causes = {};
    while (starts.length < 8) {
      const [startMs, usage] = [Date.now(), process.cpuUsage()];
      starts.push(startMs);
      causes = await lab.check({ zones, resolver, secondaries });
      const { user, system } = process.cpuUsage(usage);
      const valid = Object.values(causes).filter((one) => one === "valid").length;
      const [state, report] = [lab.saved, zoneFieldsOf(lab.run.facts.zones, new Set())].map(
        (one) => JSON.stringify(one).length >> 10,
      );
      console.log(
        `${valid} valid in ${Date.now() - startMs} ms and ${Math.round((user + system) / 1000)} CPU ms; ${process.memoryUsage.rss() >> 20} MiB of memory, ${state} KiB of state, ${report} KiB of report`,
      );
      expect(Date.now() - startMs).to.be.below(80_000);
    }
    expect(causes).to.deep.equal(Object.fromEntries(zones.map((zone) => [zone, "valid"])));
    const times = lab.saved.flatMap(({ remotes }) => remotes!.map(({ checkedMs }) => checkedMs!));
    expect(times.filter((ms) => ms >= starts.at(-6)!)).to.have.length(3 * zones.length);
  });
});
