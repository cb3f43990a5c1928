/** @module `thsm audit zone` with foreign keys, colliding key tags, and zone files as programs and people leave them. */
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { expect } from "chai";
import { auditZone, type ZoneReport } from "../../src/audit/questions/zone.js";
import { keyTagOf, rsaKeyData } from "../../src/dns/dnskey.js";
import { keyRdataOf, rrsigHeadOf, zoneKeyOf, zoneRecords } from "../../src/dns/master-file.js";
import { HsmError } from "../../src/base/errors.js";
import { AuditCommand } from "../cli/audit-command.js";
import { failure } from "../support/errors.js";
import { mutations, savedVariants, withExtraLine } from "../support/saved-variants.js";
import { isSlow } from "../support/slow.js";
import { memoryHistory } from "./audited.js";
import { HistoryBuilder } from "./history.js";

const vectors = new URL("../../../test/vectors/offline-ksk.json", import.meta.url);
const { zones } = JSON.parse(readFileSync(vectors, "utf8")) as {
  zones: Record<string, { ksk: string; records: string[] }>;
};
const soa = "z. 300 IN SOA ns h 1 1 1 1 1\n";

function rrsig(signature: Buffer, tag = 1, algorithm = 8, signer = "z."): string {
  return `a.z. 300 IN RRSIG A ${algorithm} 2 300 20260401000000 20260301000000 ${tag} ${signer} ${signature.toString("base64")}\n`;
}

function dnskey(key: Uint8Array): string {
  return `z. 300 IN DNSKEY 256 3 8 ${Buffer.from(key).toString("base64")}\n`;
}

describe("the audit of a signed zone file", function () {
  const forged = Buffer.alloc(128, 9);
  let history: HistoryBuilder;
  let command: AuditCommand;
  /** A zone whose only signature is recorded. */
  let clean: string;
  let ownKey: Buffer;

  before(async () => {
    history = new HistoryBuilder();
    const session = history.openSession();
    history.makeKey(session);
    const [signature = ""] = history.signatures(history.signed(session).body, [1, 2]);
    history.closeSession(session);
    clean = soa + rrsig(Buffer.from(signature, "base64url"));
    const payload = Buffer.from(history.streams.THSM_KEY[0]?.payload ?? "").toString();
    const { modulus } = JSON.parse(payload) as { modulus: string };
    ownKey = Buffer.from(rsaKeyData(Buffer.of(1, 0, 1), Buffer.from(modulus, "base64url")));
    command = await AuditCommand.over(history);
  });
  after(() => command.close());

  async function audit(zone: string | Buffer, foreign?: string): Promise<ZoneReport> {
    await writeFile(command.path("zone"), zone);
    await writeFile(command.path("foreign"), foreign ?? "");
    const foreignKeyFiles = foreign === undefined ? [] : [command.path("foreign")];
    const source = memoryHistory(history.streams);
    return await auditZone(command.path("zone"), source, history.cluster, { foreignKeyFiles });
  }

  async function refusal(zone: string | Buffer, foreign?: string): Promise<string> {
    return (await failure(audit(zone, foreign), "ERR_INVALID_ARGUMENT")).message;
  }

  for (const [algorithm, { ksk, records }] of Object.entries(zones)) {
    it(`accepts only the real signatures of an offline KSK of algorithm ${algorithm}`, async () => {
      const zone = `${clean}${records.toReversed().join("\n")}\n`;
      expect((await audit(zone)).findings).to.have.length(3);
      expect(await audit(zone, ksk)).to.deep.include({ matched: 1, foreign: 3, findings: [] });
      const changed = zone.replaceAll(/(?<= z\.example\. )[\w+/]{8}(?=[\w+/]{20})/g, "AAAAAAAA");
      const { foreign, findings } = await audit(changed, ksk);
      expect([foreign, findings.length]).to.deep.equal([0, 3]);
      expect(findings[0]?.text).to.contain("the tag of a foreign key, but does not verify");
    });
  }

  it("refuses a list of external keys that contains one of the cluster's keys, or no key at all", async () => {
    expect(await refusal(clean, dnskey(ownKey))).to.contain(`is the cluster's key ${history.key}`);
    expect(await refusal(clean, soa)).to.contain("has no DNSKEY record");
  });

  it("does not attribute a forged RRSIG to a key merely because the key tag matches", async () => {
    const tag = keyTagOf({ flags: 256, algorithm: 8, key: ownKey });
    // Exchanging two 16-bit words leaves the tag unchanged.
    const parts = [[0, 10], [12, 14], [10, 12], [14]].map(([start, end]) =>
      ownKey.subarray(start, end),
    );
    const cases = [
      dnskey(ownKey) + dnskey(Buffer.concat(parts)) + rrsig(forged, tag),
      dnskey(ownKey) + rrsig(forged, tag, 10),
      dnskey(ownKey) + rrsig(forged, tag, 8, "other."),
    ];
    for (const zone of cases) {
      const { findings } = await audit(zone);
      expect(findings.map(({ key }) => key)).to.deep.equal([undefined]);
    }
  });

  it("reads a zone file however it was saved, or reports why it cannot", async () => {
    const causes: Record<string, string> = {
      "CR alone": "line 1 of the zone: a carriage return",
      "UTF-16LE": "iconv -f UTF-16",
      "UTF-16BE": "iconv -f UTF-16",
    };
    for (const [how, bytes] of Object.entries(savedVariants(clean))) {
      const cause = causes[how];
      if (cause === undefined) expect((await audit(bytes)).matched, how).to.equal(1);
      else expect(await refusal(bytes), how).to.contain(cause);
    }
    // It has the form of a record of an unknown type, and hides nothing.
    expect((await audit(withExtraLine(clean))).matched).to.equal(1);
  });

  it("lets no signature hide behind a carriage return or a Unicode space", async () => {
    expect(await refusal(`${clean}b.z. A 192.0.2.1\r${rrsig(forged)}`)).to.contain("line 3 ");
    const spaced = rrsig(forged).replace("a.z.", "a\u00A0TXT");
    expect(await refusal(clean + spaced)).to.match(/line 3 .*\+noidn/);
  });

  it("refuses a zone transfer that broke off", async () => {
    const dig = "\n; <<>> DiG 9.18.49 <<>> @192.0.2.1 z. AXFR\n;; global options: +cmd\n";
    const broken = [
      `${dig}${clean}`,
      `${clean}; Transfer failed.\n`,
      `${clean};; communications error to 192.0.2.1#53: end of file\n`,
      `${clean};; communications error to 192.0.2.1#53: end of file\n${soa}`,
      `;; AXFR for z.\n${clean};; Received 300 B (1 messages, 2 records)\n`,
      `${dig}${clean}${dig}${clean}${soa}`,
    ];
    for (const zone of broken) expect(await refusal(zone), zone).to.contain("broke off");
    const complete = [
      `${dig}${clean}${soa}key. 0 ANY TSIG hmac-sha256. 1 300 0 1 NOERROR 0\n;; XFR size: 3 records\n`,
      `${dig};; communications error to ::1#53: connection refused\n${clean}${soa}`,
      dig.replace("AXFR", "AXFR +onesoa") + clean,
    ];
    for (const zone of complete) expect((await audit(zone)).matched, zone).to.equal(1);
  });

  it("mentions findings of the audit log, and exits with 0 if the zone has none", async () => {
    const { ksk = "", records = [] } = zones["13"] ?? {};
    await writeFile(command.path("zone"), `${clean}${records.join("\n")}\n`);
    await writeFile(command.path("foreign"), ksk);
    const words = [
      "zone",
      command.path("zone"),
      "--foreign-keys",
      command.path("foreign"),
      "--jobs",
      "1",
    ];
    const good = await command.thsm(...words);
    expect(good.code, good.text).to.equal(0);
    const last = history.streams.THSM_AUDIT.at(-1) ?? expect.fail("no events");
    const { payload } = last;
    last.payload = Buffer.from(Buffer.from(payload).toString().replace("2026", "2027"));
    const altered = await AuditCommand.over(history).finally(() => (last.payload = payload));
    const { code, text } = await altered.thsm(...words);
    await altered.close();
    expect(text)
      .to.contain("0 findings, 3 are by foreign keys")
      .and.contain("the audit log itself has");
    expect(code).to.equal(0);
  });

  it("takes linear time for long strings, origins and repeated signatures", async () => {
    const string = ['a. TXT "x\\', ...Array.from({ length: 100_000 }, () => "xxxxxxxx\\"), '"'];
    for await (const { data } of zoneRecords(string)) expect(data[0]).to.have.length(1_000_003);
    expect(await refusal("$ORIGIN a\n".repeat(100_000))).to.contain("longer than 255 bytes");
    const count = isSlow ? 200_000 : 1000;
    expect((await audit(rrsig(Buffer.of(1)).repeat(count))).findings).to.have.length(count);
  });

  it("reads a long original TTL, and refuses one that is no number", async () => {
    const headWith = async (ttl: string): Promise<Buffer | undefined> => {
      const line = `a.z. 60 IN RRSIG A 8 2 ${ttl} 20270101000000 20260101000000 1 z. AAAA`;
      for await (const record of zoneRecords([line])) return rrsigHeadOf(record, 1);
      return undefined;
    };
    expect((await headWith("172800"))?.readUInt32BE(4)).to.equal(172_800);
    expect(await headWith("1h").catch(String)).to.include("expected a number");
  });

  it("refuses damaged records with an error code", async () => {
    const sample = Buffer.from(
      `$ORIGIN z.\n@ TXT ( "a\\\nb" ; c\n)\n${zones["15"]?.records.join("\n")}`,
    );
    for (const bytes of mutations(sample, isSlow ? 20_000 : 300)) {
      try {
        for await (const record of zoneRecords(bytes.toString().split("\n"))) {
          if (record.type === "RRSIG") rrsigHeadOf(record, 48);
          else if (record.type === "DNSKEY") zoneKeyOf(record);
          else if (record.type === "CDS") keyRdataOf(record);
        }
      } catch (error) {
        expect(error, bytes.toString()).to.be.instanceOf(HsmError);
      }
    }
  });
});
