/** @module When the RSA keys that Knot was given in advance run out. The lines have the form of keymgr 3.4.8. */
import { expect } from "chai";
import { DoctorRun } from "../../src/health/host/doctor-run.js";
import { checkSupply, supplyEndOf } from "../../src/health/host/zones/knot-supply.js";
import { privateKeysOf } from "../../src/health/host/zones/knot-zones.js";
import { dayMs } from "../../src/base/util/durations.js";

const nowMs = 1000 * Math.floor(Date.now() / 1000);
const day = (days: number): number => (nowMs + days * dayMs) / 1000;
const ksk = `aa   101 KSK RSASHA256/2048 created=${day(-20)} publish=${day(-20)} active=${day(-5)}`;
const zsk = `bb 20202 ZSK RSASHA256/2048 publish=${day(-11)} active=${day(-10)}`;
const spare = "cc 30303 ZSK RSASHA256/2048 for-later";
const scheduled = `dd 40404 ZSK RSASHA256/2048 publish=${day(97)} active=${day(100)}`;

describe("the forecast of how long Knot's pregenerated RSA keys will last", () => {
  const rows: [title: string, keys: string[], policy: Record<string, string>, days?: number][] = [
    ["ends with the ZSK's default lifetime", [ksk, zsk], {}, 20],
    ["grows with each spare key", [ksk, zsk, spare, spare], {}, 80],
    ["ignores a key of another size", [zsk, spare], { "zsk-size": "3072" }, 20],
    ["ignores a key of another algorithm", [zsk, spare], { algorithm: "rsasha512" }, 20],
    ["counts a key in its rollover", [zsk, `ee 5 ZSK RSASHA256/2048 publish=${day(-1)}`], {}, 29],
    [
      "ignores another provider's key",
      [zsk, `ee 5 ZSK RSASHA256/2048 public-only publish=${day(-1)}`],
      {},
      20,
    ],
    ["counts a KSK from its creation", [ksk, zsk, spare], { "ksk-lifetime": "60d" }, 40],
    [
      "gives a CSK the KSK's lifetime",
      [ksk.replace("KSK", "CSK")],
      { "single-type-signing": "on", "ksk-lifetime": "8640000" },
      80,
    ],
    [
      "follows a manual schedule",
      [ksk, zsk, scheduled],
      { manual: "on", "zsk-lifetime": "30d", "ksk-lifetime": "1d" },
      130,
    ],
    [
      "ends when the last ZSK of a manual schedule retires",
      [ksk, `${zsk} retire=${day(7)}`],
      { manual: "on" },
      7,
    ],
    [
      "ends at a gap in a manual schedule",
      [`${zsk} retire=${day(7)}`, scheduled],
      { manual: "on" },
      7,
    ],
    [
      "ignores a handover, and a gap that is over",
      [
        `ee 5 ZSK RSASHA256/2048 active=${day(-40)} retire=${day(-30)}`,
        `${zsk} retire=${day(100)}`,
        scheduled,
      ],
      { manual: "on" },
    ],
    ["ignores a schedule under an automatic policy", [zsk, scheduled], {}, 20],
    ["has no end for a manual policy without a lifetime", [ksk, zsk], { manual: "on" }],
    ["has no end without rollovers", [ksk, zsk], { "zsk-lifetime": "0" }],
    ["has no end if the nodes generate the next key", [ksk, zsk], { algorithm: "ed25519" }],
    ["has no end before the zone is signed", [spare], {}],
  ];
  for (const [title, keys, settings, days] of rows) {
    it(title, () => {
      const policy = new Map(Object.entries({ algorithm: "rsasha256", ...settings }));
      expect(supplyEndOf(keys.join("\n"), policy)).to.equal(days && 1000 * day(days));
    });
  }

  it("gives one warning for all zones whose keys run out within 60 days", () => {
    const run = new DoctorRun();
    const zones = [61, 59, -1].map((days, i) => ({
      zone: `z${i}.`,
      listing: { token: "dns", keys: [], listedMs: nowMs, supplyEndMs: 1000 * day(days) },
    }));
    checkSupply(run, zones, nowMs);
    expect(run.warnings.map(({ warning }) => warning)).to.deep.equal(["keys-run-out"]);
    expect(run.warnings[0]?.text.match(/z\d/g)).to.deep.equal(["z2", "z1"]);
    expect(run.facts.deadlines.map(({ subject }) => subject)).to.deep.equal(["z2", "z1", "z0"]);
  });

  it("lists the keys in use before scheduled and spare keys, so that a truncated health report keeps them", () => {
    const keys = privateKeysOf([spare, scheduled, zsk, ksk].join("\n"));
    expect(keys.map(({ id }) => id)).to.deep.equal(["bb", "aa", "dd", "cc"]);
  });
});
