import { expect } from "chai";
import { formatStatement, statementId } from "../../src/ceremony/statement-text.js";
import type { SignStatement, Statement } from "../../src/ceremony/statement.js";
import { day } from "../../src/reports/statement/format.js";
import { summaryOf, warningsOf } from "../../src/reports/statement/summary.js";
import { keyTagOf } from "../../src/dns/dnskey.js";
import { sshSignerOf } from "../support/ssh-signer.js";
import {
  exampleGuard,
  exampleKey,
  examplePlan,
  ksk,
  ksrs,
  planted,
  role,
  start,
  statementOf,
} from "../ceremony/examples.js";

const extra = exampleKey("extra");
const warnings = (statement: Statement, ...earlier: Statement[]): string =>
  warningsOf(statement, { earlier: earlier.map(formatStatement), now: start })
    .map(({ text }) => text)
    .join("\n");

describe("the summary of a statement", () => {
  const guard = exampleGuard(["alice", "bob", "carol"].map((name) => sshSignerOf(name)));
  let quarter: SignStatement;
  before(async () => (quarter = statementOf(await examplePlan())));

  it("shows each key's role and period on a narrow screen", () => {
    const text = summaryOf(quarter, { earlier: [formatStatement(guard)], now: start });
    expect(text).to.include("the signing key, you approved it before");
    expect(text).to.include(
      "ZSK 8172, ECDSAP256SHA256, NEW to you\n      valid from 2027-03-28 00:54 to 2027-05-18 01:54 (51 days)",
    );
    expect(`${text}\n${summaryOf(guard)}`).to.not.match(/.{81}|WARNING/);
  });

  it("names a key whose algorithm lacks a KSK or a ZSK", () => {
    const withKey = (flags: number): string =>
      warnings(planted(quarter, { ...extra, flags, algorithm: 15 }, (i) => i > 2));
    expect(withKey(256)).to.include("has no KSK of its algorithm ED25519");
    expect(withKey(257)).to.include("has no ZSK of its algorithm ED25519");
  });

  for (const [format, days] of [
    ["knot", 120],
    ["bind", 120],
    ["knot", 80],
  ] as const) {
    it(`names an extra ZSK in any run of bundles, in ${days} days of ${format}`, async () => {
      const honest = statementOf(await examplePlan({ until: start + days * day }, ksrs[format]));
      expect(warnings(honest)).to.equal("");
      for (let first = 0; first < honest.bundles.length; first++) {
        for (let last = first; last < honest.bundles.length; last++) {
          const text = summaryOf(
            planted(honest, extra, (i) => first <= i && i <= last),
            { now: start },
          );
          expect(text)
            .to.include(`! ZSK ${keyTagOf(extra)},`)
            .and.include(`WARNING: ZSK ${keyTagOf(extra)} is an EXTRA key`);
        }
      }
    });
  }

  it("warns of other ways to add a key", () => {
    expect(warnings(planted(quarter, exampleKey("extra", 257), (i) => i === 3))).to.include(
      "is a second KSK",
    );
    expect(warnings(planted(quarter, extra, (i) => i % 2 === 0))).to.include("and returns");
    const alone = planted(
      {
        ...quarter,
        bundles: quarter.bundles.map((one, i) =>
          i === 0 ? { ...one, keys: [quarter.key.tag] } : one,
        ),
      },
      extra,
      (i) => i === 0,
    );
    expect(warnings(alone)).to.include("replaced at once");
    expect(warnings(alone, quarter)).to.include("none of the ZSKs that you approved");
    const dnskeys = quarter.dnskeys.map((key) =>
      key.tag === 8172 ? { ...key, digest: "0".repeat(64) } : key,
    );
    expect(warnings({ ...quarter, dnskeys }, quarter)).to.include(
      "ZSK 8172 has the tag of a key that you approved before",
    );
    const bundles = quarter.bundles.map((one) => ({
      ...one,
      inception: one.inception - 365 * day,
      expiration: one.expiration - 365 * day,
    }));
    expect(warnings(quarter, { ...quarter, bundles })).to.include("may be a retired key");
  });

  it("warns of an extra ZSK again after it was approved once", async () => {
    const wrong = planted(quarter, extra, () => true);
    expect(warnings(wrong, wrong)).to.include("published together for more than 30 days");
    const early = planted(
      statementOf(
        await examplePlan(
          {},
          ksrs.knot
            .slice(ksrs.knot.indexOf(";;", 1))
            .replace(/1\.0 \d+/, `1.0 ${start + 70 * day}`),
        ),
      ),
      extra,
      () => true,
    );
    expect(warnings(early)).to.match(/(?<!and )ZSK \d+ and ZSK \d+ are published together/);
  });

  it("warns of changes at the parent, and of long signatures", async () => {
    const other = exampleKey("other", 257);
    const text = warnings(
      statementOf(
        await examplePlan({
          validity: 90 * day,
          cds: [role(ksk, 0, 9), role(other, 0, 9), role("delete", 9)],
        }),
      ),
    );
    for (const part of [
      `trust KSK ${keyTagOf(other)}`,
      "DELETE the DS",
      "valid for 90 days",
      "210 days into the future",
    ])
      expect(text).to.include(part);
  });

  it("compares a guard with the newest known one, whichever it names", () => {
    const second = { ...guard, guard: statementId(formatStatement(guard)), quorum: 3 };
    for (const named of [guard.guard, second.guard]) {
      expect(warnings({ ...guard, guard: named, quorum: 1 }, guard, second))
        .to.include("NOT CONTINUE")
        .and.include("from 3 to 1")
        .and.include("RECOVERY");
    }
    expect(warnings(second, guard)).to.not.include("NOT CONTINUE");
  });

  it("lists what a guard changes, and its weaknesses", () => {
    const approvers = [
      ...guard.approvers.slice(0, 1),
      ...["bob", "eve"].map((name) => ({ name, key: sshSignerOf(`new ${name}`).key })),
    ];
    const nodes = guard.nodes.with(2, { name: "n4", fingerprint: "4".repeat(32) });
    const changes = {
      approvers,
      nodes,
      quorum: 1,
      delay: 60,
      born: "open",
      dealers: ["ns1"],
      move: { lost: ["n3"] },
    } as const;
    const text = warnings(
      { ...guard, ...changes, guard: statementId(formatStatement(guard)) },
      guard,
    );
    const parts = [
      "bob has a DIFFERENT key",
      "eve is ADDED",
      "carol is REMOVED",
      "from 2 to 1",
      "Added: node n4",
      "RECOVERY",
      "born open",
      "been on ns1",
      "MOVE",
      "only 1 minute",
    ];
    for (const part of parts) expect(text).to.include(part);
    expect(text).to.not.include("alice");
  });
});
