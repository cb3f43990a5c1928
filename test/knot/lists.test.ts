/** @module What two signers exchange and store, and the comparisons that the system tests do not reach. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import { expect } from "chai";
import { dnskeyIn, dsDigestOf } from "../../src/dns/dnskey.js";
import { HsmError } from "../../src/base/errors.js";
import { KnotSettings } from "../../src/knot/settings.js";
import { tagOf } from "../../src/knot/kasp.js";
import {
  isNewer,
  isSame,
  keyWith,
  listsInZone,
  zoneFileOf,
  type KeyList,
} from "../../src/knot/key-lists.js";
import { keyObstacle } from "../../src/knot/obstacles.js";
import { hasReached, serialAfter, unknownSerial } from "../../src/knot/serials.js";
import type { Zone } from "../../src/knot/setup.js";
import { State } from "../../src/knot/state.js";
import type { Version } from "../../src/knot/versions.js";

const [ksk, zsk, next] = [1, 2, 3].map((byte) =>
  Buffer.concat([Buffer.of(1, Number(byte === 1), 3, 13), Buffer.alloc(64, byte)]).toString(
    "base64",
  ),
) as [string, string, string];
const keyOf = (dnskey: string, active = 1) =>
  keyWith({
    id: "ab",
    dnskey,
    ksk: dnskey === ksk,
    zsk: dnskey !== ksk,
    isPublicOnly: false,
    active,
  });
const list: KeyList = {
  zone: "a.",
  since: 0xff_ff_ff_fe,
  revision: 5,
  keys: [keyOf(ksk), keyOf(zsk)],
};

describe("the key lists that an active and a standby Knot signer exchange", () => {
  const linesOf = (one: unknown): string[] =>
    zoneFileOf([one as KeyList], 1)
      .replaceAll(/^\d+/gm, "[z.] $&.z.")
      .split("\n");

  it("are readable with their DNS records in any order, but not with a record missing", () => {
    expect(isSame(listsInZone(linesOf(list).toReversed().join("\n")).get("a."), list)).to.equal(
      true,
    );
    expect(() => listsInZone(linesOf(list).toSpliced(3, 1).join("\n"))).to.throw(HsmError);
  });

  it("cannot inject a command-line option into keymgr", () => {
    for (const field of [{ id: "-c/tmp/x" }, { remove: "1 -c" }, { dnskey: "a\nb" }]) {
      const keys = [Object.assign(keyOf(zsk), field)];
      expect(() => listsInZone(linesOf(Object.assign({}, list, { keys })).join("\n"))).to.throw(
        HsmError,
      );
    }
  });

  it("are ordered by which signer took over last, also when the serial wraps around", () => {
    const later = { zone: "a.", keys: [], since: serialAfter(list.since, 1000, 1), revision: 1 };
    expect([
      later.since,
      isNewer(later, list),
      isNewer(list, later),
      isNewer(list, list),
    ]).to.deep.equal([999, true, false, false]);
  });

  it("claim no zone for a signer whose state file is damaged or belongs to the other signer", async () => {
    const dir = mkdtempSync(join(tmpdir(), "thsm-knot-"));
    try {
      const state = await State.read(dir, 0);
      state.claims.set("a.", 2);
      await state.save();
      expect((await State.read(dir, 0)).claims.size).to.equal(1);
      expect((await State.read(dir, 1)).claims.size).to.equal(0);
      writeFileSync(join(dir, "state.json"), "{");
      expect((await State.read(dir, 0)).claims.size).to.equal(0);
      expect(readdirSync(dir).join()).to.include("damaged");
    } finally {
      rmSync(dir, { recursive: true });
    }
  });
});

describe("the safety check before a standby Knot signer takes over", () => {
  const zone = {
    name: "a.",
    policy: { isAutomatic: false, ttls: { dnskey: 3600, longest: 3600 } },
  } as Zone;
  const published: Version = {
    server: "s1",
    serial: 5,
    keys: [ksk, zsk],
    zoneSigners: [zsk],
    keySigners: [ksk],
    algorithms: [13],
    digest: "",
  };

  it("refuses a scheduled ZSK that would sign before resolvers have it", () => {
    const served = { ...published, keys: [ksk, zsk, next] };
    const reasons = [600, 7200].map((seconds) => {
      const keys = [...list.keys, keyOf(next, Math.floor(Date.now() / 1000) + seconds)];
      return keyObstacle(zone, served, keys, [published], new Map())?.reason.includes("DNSKEY TTL");
    });
    expect(reasons).to.deep.equal([true, undefined]);
  });

  it("advises --without for a secondary that serves an unsigned zone with a higher SOA serial", () => {
    const forged = {
      ...published,
      server: "s2",
      serial: 9,
      keys: [],
      zoneSigners: [],
      keySigners: [],
    };
    expect(
      keyObstacle(zone, published, list.keys, [published, forged], new Map())?.remedy,
    ).to.include("--without s2");
  });

  it("refuses if the parent's DS record has the KSK's digest but another key tag or algorithm", () => {
    const digest = Buffer.from(dsDigestOf("a.", dnskeyIn(Buffer.from(ksk, "base64"))), "hex");
    const fits = (tag: number, algorithm: number): boolean => {
      const ds = Buffer.concat([Buffer.of(tag >> 8, tag & 0xff, algorithm, 2), digest]);
      return keyObstacle(zone, published, list.keys, [], new Map([["p", [ds]]])) === undefined;
    };
    expect([fits(tagOf(ksk), 13), fits(tagOf(ksk), 8), fits(1, 13)]).to.deep.equal([
      true,
      false,
      false,
    ]);
  });
});

describe("Knot's running configuration", () => {
  it("gives a catalog's member the template of its group, or else the first", () => {
    const settings = KnotSettings.running(
      "template[t].file = first\ntemplate[u].file = second\nzone[cat.].catalog-template = t u\nzone[own.].file = own\n",
    );
    const fileOf = (zone: string, membership: string): unknown =>
      settings.zone(zone, membership).get("file");
    const files = ["cat.#u", "cat.#other", "cat.", "-"].map((one) => fileOf("a.", one));
    expect(files).to.deep.equal(["second", "first", "first", undefined]);
    expect(fileOf("own.", "cat.")).to.equal("own");
  });

  it("shows no secret if it is logged", () => {
    const settings = KnotSettings.running("key[k].secret = hidden\nkeystore[s].config = hidden\n");
    expect(inspect(settings, { depth: 9 }) + JSON.stringify(settings)).not.to.include("hidden");
  });

  it("is parsed whether or not Knot prints equals signs before the values", () => {
    const text = "zone.domain = a.\nzone[a.].master = x y\n";
    for (const settings of [text, text.replaceAll("= ", "")].map((one) =>
      KnotSettings.running(one),
    ))
      expect([
        [...settings.section("zone").keys()],
        settings.zone("a.").get("master"),
      ]).to.deep.equal([["a."], "x y"]);
  });
});

describe("the source's serial that Knot has stored", () => {
  it("shows current data if it is not before the source's", () => {
    expect([9, 10, 11].map((signed) => hasReached(signed, 10))).to.deep.equal([false, true, true]);
  });

  it("shows no current data after a repair without the source, in either half of the range", () => {
    for (const offered of [10, 2 ** 31 + 10])
      expect(hasReached(unknownSerial, offered)).to.equal(false);
  });
});
