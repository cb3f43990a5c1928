/** @module `delv` and the name server's check judge the same broken and healthy zones. */
import { expect } from "chai";
import { reservePort } from "../../support/ports.js";
import { ZoneLab, zoneFile } from "./zone-lab.js";

interface Row {
  /** Default: valid. */
  readonly cause?: string;
  readonly records?: string[];
  readonly algorithm?: number;
  /** For dnssec-signzone. */
  readonly flags?: string;
  /** awk programs for the signed zone, and for the DS record. */
  readonly damage?: string;
  readonly ds?: string;
}

const usual = ["www A 192.0.2.1", "@ MX 1 Mail", "child NS ns.invalid.", "_x._tcp SRV 0 0 1 WWW"];
const delegation = ["www NS ns.invalid.", `www DS 1 13 2 ${"0".repeat(64)}`];
const nsec3 = "-3 -";
const rrsigOf = (types: string): string => `$4 == "RRSIG" && $5 ~ /^(${types})$/`;
const wrong = (types: string): Row => ({
  cause: "bogus",
  damage: `${rrsigOf(types)} { $13 = "AAAAAAAA" substr($13, 9) } 1`,
});
const missing = (types: string): Row => ({ cause: "bogus", damage: `!(${rrsigOf(types)})` });

const rows: Record<string, Row> = {
  NSEC: {},
  "NSEC3 with opt-out, a salt and iterations": { flags: "-3 abcd -H 5 -A" },
  RSA: { algorithm: 8 },
  "P-384": { algorithm: 14 },
  Ed25519: { algorithm: 15 },
  "only an apex": { records: [], flags: nsec3 },
  "a wildcard that answers": { records: ['* TXT "x"'] },
  "a wildcard without the type": { records: ["* A 192.0.2.1"], flags: nsec3 },
  "a wildcard alias": { records: ["* CNAME Target", "target A 192.0.2.1"] },
  "an alias of the apex": { records: ["www CNAME @"], flags: nsec3 },
  "an empty non-terminal and escaped labels": {
    records: [String.raw`a\.b\000.www TXT x`, String.raw`\200 TXT x`],
  },
  "a signed delegation": { records: delegation },
  "an unsigned delegation with opt-out": { records: ["www NS ns.invalid."], flags: `${nsec3} -A` },
  "a wrong RRSIG before each right one": {
    cause: "bogus",
    damage: `1; ${rrsigOf("A|NSEC|SOA")} { $13 = "AAAAAAAA" substr($13, 9); print }`,
  },
  "a spare DS record": { ds: "1; { $1 = ($1 + 1) % 65536; print }" },
  "a wrong RRSIG of the SOA RRset": wrong("SOA"),
  "a wrong RRSIG of the DNSKEY RRset": wrong("DNSKEY"),
  "wrong RRSIGs of NSEC records": wrong("NSEC"),
  "wrong RRSIGs of NSEC3 records": { ...wrong("NSEC3"), flags: nsec3 },
  "wrong RRSIGs of A records": wrong("A"),
  "a wrong RRSIG of the MX RRset, with NSEC3": { ...wrong("MX"), flags: nsec3 },
  "wrong RRSIGs of DS records": { ...wrong("DS"), records: delegation },
  "a wrong RRSIG of a wildcard": { ...wrong("TXT"), records: ["* TXT x"] },
  "no RRSIGs of NSEC3 records": { ...missing("NSEC3"), flags: nsec3 },
  "no RRSIGs of A records, with NSEC3": { ...missing("A"), flags: nsec3 },
  "no RRSIG of an alias": { ...missing("CNAME"), records: ["www CNAME @"] },
  "data that changed after signing": { cause: "bogus", damage: '$4 == "A" { $5 = "192.0.2.2" } 1' },
  "an RRset that was deleted after signing": { cause: "bogus", damage: '$4 != "MX" && $5 != "MX"' },
  "no NSEC records": { cause: "bogus", damage: '$4 != "NSEC" && $5 != "NSEC"' },
  "no NSEC3 records": { cause: "bogus", damage: "$4 !~ /^NSEC3/ && $5 !~ /^NSEC3/", flags: nsec3 },
  "no RRSIGs": { cause: "unsigned", damage: '$4 != "RRSIG"' },
  "expired RRSIGs": { cause: "expired", flags: "-s now-2000000 -e now-86400" },
  "RRSIGs of tomorrow": { cause: "premature", flags: "-s now+86400" },
  "a DS record with another tag": { cause: "ds-mismatch", ds: "{ $1 = ($1 + 1) % 65536 } 1" },
  "a DS record with another algorithm": { cause: "ds-mismatch", ds: "{ $2 = 8 } 1" },
  "a DS record with another digest": {
    cause: "ds-mismatch",
    ds: '{ $4 = "00000000" substr($4, 9) } 1',
  },
};

describe("thsm's zone check and BIND's delv both", function () {
  this.timeout(300_000);
  const zones = Object.keys(rows).map((_, i) => `z${i}.test`);
  let lab: ZoneLab, port: number, causes: Record<string, string>;

  before(async () => {
    [lab, port] = [new ZoneLab(), await reservePort()];
    await lab.put("test.zone", zoneFile(1));
    for (const [i, row] of Object.values(rows).entries()) {
      const { records = usual, algorithm = 13, flags = "", damage = "1", ds = "1" } = row;
      await lab.put("plain", zoneFile(1, ...records));
      await lab.shell(`z=${zones[i]}; key=$(dnssec-keygen -q -a ${algorithm} -f KSK $z); cat $key.key >>plain
        dnssec-signzone -q -P -z -n 1 -O full ${flags} -o $z -f signed plain $key; awk '${damage}' signed >$z.zone
        dnssec-dsfromkey -2 $key | cut -d ' ' -f 4- | awk '${ds}' >ds
        { echo "$z. NS ns.invalid."; sed "s/^/$z. DS /" ds; } >>test.zone
        sed -E "s/(.*) (.*)/trust-anchors { $z static-ds \\1 \\"\\2\\"; };/" ds >$z.anchor`);
    }
    const resolver = `127.0.0.1@${await reservePort()}`;
    await lab.start("parent", resolver, "zone:\n  - domain: test");
    await lab.start(
      "signer",
      `127.0.0.1@${port}`,
      `zone:${zones.map((zone) => `\n  - domain: ${zone}`).join("")}`,
    );
    causes = await lab.check({ zones, resolver, important: zones });
  });
  after(() => lab?.close());

  for (const [i, [title, { cause = "valid", records = usual }]] of Object.entries(rows).entries()) {
    it(`${cause === "valid" ? "accept" : "reject"} a zone with ${title}`, async () => {
      const www = records.some((one) => one.startsWith("www NS")) ? "DS" : "A";
      const said =
        await lab.shell(`z=${zones[i]}; for question in "$z SOA" "$z MX" "www.$z ${www}" "absent.$z TXT"; do
        delv @127.0.0.1 -p ${port} +tcp -a $z.anchor +root=$z $question 2>&1 | grep -m 1 -o 'fully validated' || break; done`);
      expect(said.split("\n").length === 4, said).to.equal(cause === "valid");
      expect(causes[zones[i]!]).to.equal(cause);
    });
  }
});
