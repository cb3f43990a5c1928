import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { findCoveringBundle, signedDataOf } from "../../../src/keys/ceremony/bundle.js";
import { parseKeyFile, selectRrset, type KeyFile } from "../../../src/keys/ceremony/key-file.js";
import {
  listAllSigners,
  selectContent,
  requireSoundPlan,
} from "../../../src/keys/ceremony/plan.js";
import { findHandover } from "../../../src/keys/ceremony/timeline.js";
import { day } from "../../../src/admin/ceremony/views/format.js";
import { parseRole, parseUntil, readForeignKsk } from "../../../src/admin/ceremony/roles.js";
import { dnskeyRecordOf, keyTagOf } from "../../../src/dns/dnskey.js";
import { failure } from "../../support/errors.js";
import { exampleKey, examplePlan, ksk, ksrs, role, start, statementOf, zone } from "./examples.js";

const next = exampleKey("next", 257);
const rollover = {
  publish: [role(next, 5)],
  sign: [role(ksk, 0, 40), role(next, 12)],
  cds: [role(ksk, 0, 22), role(next, 12, 40), role("delete" as const, 50)],
};

describe("the planning of a KSK signing ceremony from a KSR", () => {
  it("begins a key set at each key change, and ten days after the previous set", async () => {
    const { blocks } = await examplePlan(rollover);
    const days = blocks.map(({ time }) => Number(((time - start) / day).toFixed(2)));
    expect(days).to.deep.equal([
      0, 5, 12, 22, 32, 40, 50, 60, 70, 80, 90, 90.04, 90.08, 100.08, 110.08, 120,
    ]);
    expect(blocks.slice(0, 7).map(({ rrsigs }) => rrsigs.length)).to.deep.equal([
      3, 3, 6, 6, 6, 1, 3,
    ]);
    expect(blocks[0]?.rrsigs[0]).to.include({
      inception: start - 3600,
      expiration: start + 21 * day,
      ttl: 3600,
    });
  });

  it("gives each KSK a statement that covers exactly its signatures", async () => {
    const plan = await examplePlan(rollover);
    expect(listAllSigners(plan)).to.have.length(2);
    for (const key of listAllSigners(plan)) {
      const statement = { ...statementOf(plan), ...selectContent(plan, key) };
      const covering = plan.blocks.flatMap((block) =>
        block.rrsigs
          .filter(({ tag }) => tag === key.tag)
          .map((rrsig) =>
            findCoveringBundle(
              statement,
              signedDataOf({ zone, key }, rrsig, rrsig.type, selectRrset(block, rrsig.type)),
            ),
          ),
      );
      expect([...new Set(covering)]).to.deep.equal(statement.bundles);
    }
  });

  // A tag is a sum of 16-bit words, so their order does not matter.
  const twin = { ...ksk, key: Buffer.concat([ksk.key.subarray(2), ksk.key.subarray(0, 2)]) };
  const after = async (previous: Promise<KeyFile>, ksr?: string): Promise<KeyFile> =>
    await examplePlan({ previous: await previous }, ksr);
  const fromDay90 = ksrs.knot.slice(ksrs.knot.indexOf(";;", 1));
  const refusals: Record<string, [() => Promise<unknown>, string]> = {
    "BIND's KSR without an end": [() => examplePlan({}, ksrs.bind), "add --until"],
    "an end after Knot's": [() => examplePlan({ until: start + 121 * day }), "after the end"],
    "a KSK in the KSR": [() => examplePlan({}, ksrs.knot.replace("256 3", "257 3")), "only ZSKs"],
    "equal tags": [() => examplePlan({ publish: [role(twin)] }), "have the tag"],
    "a time without a signer": [
      () => examplePlan({ sign: [role(ksk, 0, 50)] }),
      "2027-02-16T01:54:37Z has no signing KSK",
    ],
    "an algorithm without a signer": [
      () => examplePlan({ publish: [role({ ...next, algorithm: 15 })] }),
      "algorithm ED25519",
    ],
    "a KSK whose algorithm no ZSK has": [
      () => examplePlan({ sign: [role(ksk), role({ ...next, algorithm: 15 }, 10)] }),
      "no ZSK of its algorithm ED25519",
    ],
    "CDS only for a key that does not sign": [
      () => examplePlan({ publish: [role(next)], cds: [role(next)] }),
      "none for a signing KSK",
    ],
    "CDS delete beside a key": [
      () => examplePlan({ cds: [role(ksk), role("delete", 9)] }),
      "both --cds delete",
    ],
    "signatures that expire in caches": [
      () => examplePlan({ validity: 10 * day + 3599 }),
      "less than a TTL",
    ],
    "a KSK that takes over unannounced": [
      () => examplePlan({ sign: [role(ksk, 0, 9), role(next, 9)], cds: [] }),
      "--sign overlap",
    ],
    "KSKs that overlap for less than a TTL": [
      () => examplePlan({ sign: [role(ksk, 0, 9 + 1 / 32), role(next, 9)], cds: [] }),
      "--sign overlap",
    ],
    "a KSK that leaves with its CDS record": [
      () =>
        examplePlan({ sign: [role(ksk, 0, 9), role(next)], cds: [role(ksk, 0, 9), role(next, 9)] }),
      "keep --sign for the old KSK until the parent has served the new DS record for the old record's TTL",
    ],
    "CDS for a KSK that has only just begun to sign": [
      () => examplePlan({ sign: [role(ksk), role(next, 9)], cds: [role(next, 9)] }),
      "begin --sign earlier",
    ],
    "CDS for an algorithm that cached RRsets lack, beside CDS for the old one": [
      () => {
        const [newKsk, newZsk] = [next, exampleKey("zsk")].map(({ flags, key }) => ({
          flags,
          algorithm: 15,
          key: key.subarray(32),
        }));
        const record = `${dnskeyRecordOf(zone, newZsk!).replace(" ", " 3600 ")}\n`;
        const roles = [role(ksk), role(newKsk!, 90)];
        return examplePlan(
          { sign: roles, cds: roles },
          ksrs.knot.replaceAll(/^;; KeySigningRequest 1.0 18.*\n/gm, `$&${record}`),
        );
      },
      "begin --sign earlier",
    ],
    "a KSR that swaps its ZSK at once": [
      () =>
        examplePlan(
          {},
          ksrs.knot
            .split(/^(?=;;)/m)
            .toSpliced(1, 2)
            .join(""),
        ),
      "replaces all ZSKs",
    ],
    "a plan that begins as the previous SKR expires": [
      () => after(examplePlan({ until: start + 69 * day }), fromDay90),
      "--previous expire",
    ],
    "endless bundles": [() => examplePlan({ every: 0 }), "more than 128"],
    "other ZSKs than before": [
      () => after(examplePlan({ until: start }, ksrs.bind)),
      "shares no ZSK",
    ],
    "another KSK than before": [
      () => after(examplePlan({ sign: [role(next)], publish: [role(ksk)], cds: [] })),
      "shares no signing KSK",
    ],
    "a gap after the previous SKR": [
      () => after(examplePlan({ until: start }), fromDay90),
      "--previous expire",
    ],
    "a plan that has lost an RRSIG line": [
      async () => {
        const plan = await examplePlan();
        requireSoundPlan({
          ...plan,
          blocks: plan.blocks.map((one) => ({ ...one, rrsigs: one.rrsigs.slice(1) })),
        });
      },
      "missing or altered",
    ],
  };
  for (const [what, [plan, reason]] of Object.entries(refusals)) {
    it(`refuses ${what}`, async () => {
      expect((await failure(plan, "ERR_INVALID_ARGUMENT")).message).to.include(reason);
    });
  }

  it("gives the same plan whether or not the KSR lists a KSK that the operator has scheduled", async () => {
    const listing = (key: typeof ksk): string =>
      ksrs.knot.replaceAll(
        /^;; KeySigningRequest 1.0 \d.*\n/gm,
        (header) => `${header}${dnskeyRecordOf(zone, key).replace(" ", " 3600 ")}\n`,
      );
    expect(listing(ksk)).to.include("257 3");
    expect(await examplePlan({}, listing(ksk))).to.deep.equal(await examplePlan());
    const publish = [role(next, 0, 20)];
    expect(await examplePlan({ publish }, listing(next))).to.deep.equal(
      await examplePlan({ publish }),
    );
  });

  it("detects that a KSK leaves the zone after the same plan has withdrawn the KSK's CDS record", async () => {
    expect(findHandover(await examplePlan(rollover))).to.include({ time: start + 40 * day });
    const staying = { ...rollover, sign: [role(ksk), role(next, 12)] };
    expect(findHandover(await examplePlan(staying))).to.equal(undefined);
  });

  it("detects that a KSK leaves the zone although no CDS record names a successor", async () => {
    const sign = [role(ksk, 0, 30), role(next, 12)];
    const both = await examplePlan({ sign: [role(ksk, 0, 1), role(next)], cds: [role(next)] });
    expect(findHandover(both)).to.include({ tag: keyTagOf(ksk) });
    for (const cds of [[], [role(ksk, 0, 5)]])
      expect(findHandover(await examplePlan({ sign, cds }))).to.include({ tag: keyTagOf(ksk) });
  });

  it("detects that a KSK leaves the zone days after the previous SKR has withdrawn the KSK's CDS record", async () => {
    const plan = await examplePlan({ sign: [role(next)], cds: [role(next)] }, fromDay90);
    const switchedOn = async (today: number): Promise<unknown> => {
      const cds = [role(ksk, 0, today), role(next, today)];
      return findHandover(plan, await examplePlan({ sign: [role(ksk), role(next)], cds }));
    };
    expect(await switchedOn(88)).to.include({ tag: keyTagOf(ksk) });
    expect(await switchedOn(10)).to.equal(undefined);
  });

  it("lets a new KSK take over signing if the previous SKR has published CDS records for both KSKs", async () => {
    const previous = await examplePlan({ cds: [role(ksk), role(next)] });
    const cds = [role(ksk, 0, 91), role(next)];
    const plan = await examplePlan({ sign: [role(next)], cds, previous }, fromDay90);
    expect(listAllSigners(plan).map(({ tag }) => tag)).to.deep.equal([keyTagOf(next)]);
  });

  it("accepts a relative --until for a BIND KSR only if the KSR's period starts at its generation time", async () => {
    const parse = (text: string): Promise<KeyFile> => parseKeyFile(text, "KeySigningRequest");
    expect(parseUntil("+6mo", await parse(ksrs.bind))).to.equal(start + 180 * day);
    // BIND writes local time, here 13 hours ahead of UTC.
    const east = await parse(ksrs.bind.replace(/(?<=generated at .*)01:54/, "14:54"));
    expect(east.generated).to.equal(start + 13 * 3600);
    expect(parseUntil("+6mo", east)).to.equal(start + 180 * day);
    for (const date of ["Tue Sep 29 01:54:37 2026", "some day"]) {
      const ahead = await parse(ksrs.bind.replace(/(?<=generated at ).* 2026/, date));
      await failure(() => parseUntil("+180d", ahead), "ERR_INVALID_ARGUMENT");
      expect(parseUntil("20270301", ahead)).to.equal(Date.UTC(2027, 2) / 1000);
    }
  });

  it("reads one KSK of the zone from a file, and refuses anything else", async () => {
    const directory = await mkdtemp(join(tmpdir(), "thsm-foreign-"));
    const read = async (text: string): Promise<unknown> => {
      await writeFile(join(directory, "key"), text);
      return await readForeignKsk(join(directory, "key"), zone);
    };
    const record = dnskeyRecordOf(zone, next);
    try {
      expect(await read(`; This is a key-signing key\r\n${record}\r\n`)).to.deep.equal(next);
      for (const [text, reason] of [
        ["", "found 0"],
        [`${record}\n${dnskeyRecordOf(zone, ksk)}`, "found 2"],
        [dnskeyRecordOf("example.org", next), "not for example.com."],
        [dnskeyRecordOf(zone, { ...next, flags: 385 }), "flags 257"],
        [record.slice(0, -12), "not 64 bytes"],
      ] as const)
        expect((await failure(read(text), "ERR_INVALID_ARGUMENT")).message).to.include(reason);
    } finally {
      await rm(directory, { recursive: true });
    }
  });

  it("parses key roles, and rejects ambiguous dates", async () => {
    expect(parseRole("ksk@home", start)).to.deep.equal(role("ksk@home"));
    expect(parseRole("a@b@+1d..", start)).to.deep.equal(role("a@b", 1));
    expect(parseRole("a@2026-12-29T01:54:37..20261230015437", start)).to.deep.equal(
      role("a", 1, 2),
    );
    expect(parseRole("a@..2027-03-01", start).until).to.equal(Date.UTC(2027, 2) / 1000);
    expect(parseRole("a@+1mo..+1y", start)).to.deep.equal(role("a", 30, 365));
    for (const period of [
      "20270230..",
      "+1constructor..",
      "01/02/2027..",
      "2027-02-30..",
      "+30..",
      "+2d..+1d",
    ]) {
      await failure(() => parseRole(`a@${period}`, start), "ERR_INVALID_ARGUMENT");
    }
  });
});
