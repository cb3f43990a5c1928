/** @module Zone names, lists, times and DNSKEY records as people type and paste them. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { InvalidArgumentError } from "commander";
import { parseKeyFile } from "../../src/keys/ceremony/key-file.js";
import { parseBytes } from "../../src/cli/bytes.js";
import { scopeOf } from "../../src/cli/auditing/source.js";
import { parseUntil, readForeignKsk } from "../../src/admin/ceremony/roles.js";
import { dnskeysIn } from "../../src/dns/dnskey-file.js";
import { readApprovers } from "../../src/admin/ceremony/approvers-file.js";
import {
  parseDuration,
  parseKeyId,
  parseList,
  parseToken,
  parseZone,
} from "../../src/cli/parse.js";
import { timeOf } from "../../src/base/util/time.js";
import { bundleCode, parseBundle } from "../../src/deployment/bundle.js";
import { dnskeyRecordOf, dsOf, rsaKeyData } from "../../src/dns/dnskey.js";
import { failure } from "../support/errors.js";
import { succeed } from "../support/run.js";
import { savedVariants } from "../support/saved-variants.js";
import { runThsm } from "../support/commands.js";

const code = "ERR_INVALID_ARGUMENT";
const day = 86_400;

describe("the parser of typed and pasted command-line input", function () {
  this.timeout(60_000);
  let dir: string;
  before(async () => (dir = await mkdtemp(join(tmpdir(), "thsm-typed-"))));
  after(() => rm(dir, { recursive: true }));
  const saved = async (content: string | Buffer): Promise<string> => {
    await writeFile(join(dir, "file"), content);
    return join(dir, "file");
  };

  it("gives a zone its canonical name", () => {
    for (const [text, zone] of Object.entries({
      "Example.COM": "example.com.",
      " example.com.\u00a0\r": "example.com.",
      ".": ".",
      "Bücher.example": "xn--bcher-kva.example.",
      "bu\u0308cher.example.": "xn--bcher-kva.example.",
      "例え。テスト": "xn--r8jz45g.xn--zckzah.",
      "0/25.2.0.192.in-addr.arpa": "0/25.2.0.192.in-addr.arpa.",
      "_tcp.\\065\\.b\\252.example": "_tcp.a\\.b\\252.example.",
    }))
      expect(parseZone(text), text).to.equal(zone);
  });

  it("rejects an invalid zone name", () => {
    const misspelt = ["", "@", "a..com", ".com", "*.a.com", "a.com\\", "\\256.com", "ü/1.arpa"];
    const pasted = ["“a.com”", "'a.com'", "a.com,b.com", "a.com b.com", "a\u200b.com", "a.com;"];
    const long = [`${"a".repeat(64)}.com`, "a".repeat(256), "abc.".repeat(64)];
    for (const text of [...misspelt, ...pasted, ...long, "https://a.com", "a.com/"])
      expect(() => parseZone(text), text).to.throw(InvalidArgumentError, "one zone name");
  });

  it("accepts a list with spaces, duplicates and repeated flags, but refuses a list with an empty item", () => {
    expect(parseList(" n2, n3\u00a0n4 ,n2\r", parseList("n1,n3")).join()).to.equal("n1,n3,n2,n4");
    for (const text of ["", "n1,", ",n1", "n1, ,n3"])
      expect(() => parseList(text), text).to.throw("an item is empty");
    expect(parseToken("dns = a, b,a", [])).to.deep.equal([{ name: "dns", clients: ["a", "b"] }]);
    expect(() => parseToken("dns=“a”", [])).to.throw(InvalidArgumentError);
  });

  it("reads the dates of date(1) and JavaScript if they name their time zone", () => {
    for (const text of [
      "Mon Mar  1 02:00:00 PM UTC 2027",
      "Mon Mar  1 09:00:00 EST 2027",
      "March 1, 2027 14:00 UTC",
      "March 1, 2027, 14:00 UTC",
      "Mon 01 Mar 2027 02:00:00 PM UTC",
      "Mon Mar 01 2027 15:00:00 GMT+0100 (Central European Standard Time)",
    ])
      expect(timeOf(text), text).to.equal(Date.UTC(2027, 2, 1, 14));
    for (const text of ["February 30, 2027 14:00 UTC", "01/02/2027 14:00 UTC", "March 1 12:00 UTC"])
      expect(() => timeOf(text), text).to.throw("not a valid time");
  });

  it("reads a time in each unambiguous form", () => {
    for (const text of [
      "2027-03-01T12:00",
      " 2027-03-01\u00a012:00:00.000z\r",
      "20270301120000",
      "20270301T130000+01",
      "2027-03-01 06:30 -0530",
      "2027-03-02T01:00+13:00",
      "Mon 2027-03-01 12:00:00 UTC",
      "Mon Mar  1 12:00:00 UTC 2027",
      "Mon, 1 Mar 2027 13:00:00 +0100",
    ])
      expect(timeOf(text), text).to.equal(Date.UTC(2027, 2, 1, 12));
    expect(timeOf("20280229")).to.equal(Date.UTC(2028, 1, 29));
  });

  it("rejects an ambiguous time", async () => {
    const impossible = ["2027-02-30", "20270229", "2027-13-01", "2027-03-01T25:00", "31 Apr 2027"];
    const ambiguous = ["01/02/2027", "1.2.2027", "7", "", "2027030112", "2027-03-01 12:00 CST"];
    for (const text of [...impossible, ...ambiguous, "1 Mai 2027", "2027-03-01 1:00 PM"])
      expect((await failure(() => timeOf(text), code)).message).to.include("not a valid time");
  });

  it("accepts durations such as 1y, 6mo and 1440mi, but refuses 30M, 30, 1.5d, 1d12h and -1d", () => {
    expect(["1y", "6mo", "21 d", "1440mi"].map((one) => parseDuration(one) / day)).to.deep.equal([
      365, 180, 21, 1,
    ]);
    for (const text of ["30M", "30", "1.5d", "1d12h", "-1d"])
      expect(() => parseDuration(text), text).to.throw(InvalidArgumentError);
  });

  it("warns if the unit m in a duration may have been meant as months", async () => {
    for (const line of [
      "key generate --label k --max-validity 1m",
      "ceremony guard k --dir d --look-ahead 6m",
      "agent set --retention 6m",
    ])
      expect((await runThsm(["--config", dir, ...line.split(" ")])).text).to.include("months");
    for (const time of ["90m", "1mi", "1mo"]) {
      const words = ["--config", dir, "key", "generate", "--label", "k", "--max-validity", time];
      expect((await runThsm(words)).text).not.to.include("months");
    }
  });

  it("warns of a relative time in minutes", () => {
    const { stderr } = process;
    const [write, shown] = [stderr.write.bind(stderr), [] as string[]];
    stderr.write = (text: string) => shown.push(text) > 0;
    try {
      expect(parseUntil("+3m", { format: "knot", blocks: [] } as never)).to.equal(180);
    } finally {
      stderr.write = write;
    }
    expect(shown.join()).to.include("For months, specify 90d");
  });

  it("reads a size in binary and decimal units", () => {
    const sizes = ["2GiB", "2G", "2 gib", "2147483648", "2GB"];
    expect(sizes.map(parseBytes)).to.deep.equal([2 ** 31, 2 ** 31, 2 ** 31, 2 ** 31, 2e9]);
    for (const text of ["0", "2iB", "2X", "G", "1.5G"])
      expect(() => parseBytes(text), text).to.throw(InvalidArgumentError);
  });

  it("counts a relative --until from the time at which BIND generated the KSR, in any time zone", async () => {
    const { bind } = JSON.parse(await readFile("test/vectors/ksr.json", "utf8")) as {
      bind: string;
    };
    const start = Date.UTC(2026, 11, 28, 1, 54, 37) / 1000;
    for (const [first, generated, hoursAhead] of [
      ["Mon Dec 28 01:54:37", "Sun Dec 27 02:54:37", 23],
      ["Mon Dec 28 14:54:37", "Mon Dec 28 14:54:37", 0],
      ["Mon Dec 28 14:54:37", "Mon Dec 28 01:54:37", 13],
    ] as const) {
      const text = bind
        .replace("(Mon Dec 28 01:54:37", `(${first}`)
        .replace("at Mon Dec 28 01:54:37", `at ${generated}`);
      const until = parseUntil("+120d", await parseKeyFile(text, "KeySigningRequest"));
      expect(until).to.equal(start - hoursAhead * 3600 + 120 * day);
    }
  });

  it("refuses an audit filter that can match nothing, so that the audit does not pass vacuously", async () => {
    await failure(() => scopeOf({ since: "2027-03-01", until: "2027-03-01" }), code);
    expect(parseKeyId(" AB".padEnd(33, "0"))).to.equal("ab".padEnd(32, "0"));
    for (const command of ["journal", "tail"]) {
      const refused = await runThsm(["audit", command, "--key", "ksk"]);
      expect(refused.text).to.include("expected a key's whole id");
    }
  });

  it("drops no value of a repeated flag silently", async () => {
    const guard = async (...flags: string[]): Promise<string> =>
      (await runThsm(["--config", dir, "ceremony", "guard", "k", "--dir", dir, ...flags])).text;
    expect(await guard("--zone", "a.com", "--zone=b.com")).to.include("--zone takes one value");
    expect(await guard("--zone", "a.com", "--zone=a.com")).to.not.include("--zone");
    const lists = ["--config", dir, "key", "redeal", "k", "--nodes", "n1,n2", "--nodes", "n2,n3"];
    const { text } = await runThsm(lists);
    expect(text).to.include("--nodes is repeated, and only its last value counts");
    expect(await guard("--delay", "1d", "--delay", "2d")).to.include("--delay is repeated");
    const dealers = ["cluster", "change", "--dir", dir, "--dealers", "a", "--dealers", "b"];
    expect((await runThsm(dealers)).text).to.include("--dealers is repeated");
  });

  describe("with DNSKEY records", () => {
    const zone = "example.com.";
    const key = Buffer.from(rsaKeyData(Buffer.of(1, 0, 1), Buffer.alloc(256, 0x9d)));
    const ksk = { flags: 257, algorithm: 8, key };
    const record = dnskeyRecordOf(zone, ksk);
    const zsk = dnskeyRecordOf(zone, { flags: 256, algorithm: 15, key: Buffer.alloc(32, 1) });
    const dig = `; <<>> DiG 9.20 <<>> example.com DNSKEY\n;${zone}\tIN\tDNSKEY\n\n${zsk}\n${record}\n`;

    it("finds the KSK in dig's output, also after it was sent by mail", async () => {
      for (const [how, content] of Object.entries({
        ...savedVariants(dig),
        "dig +short": `${zsk}\n${record}`.replaceAll(`${zone} DNSKEY `, ""),
        "dig +multiline": `${record.replace(/\S+$/, "(\n\t$&\n\t)")} ; KSK`,
        "no-break spaces": dig.replaceAll(" ", "\u00a0"),
        quoted: dig.replaceAll(/^/gm, "> > ").replaceAll(/ $/gm, ""),
        indented: dig.replaceAll(/^/gm, "    "),
        "a repeated owner": `${zsk}\n${record.replace(zone, "")}`,
        "also as CDNSKEY": `${dig}${record}\n${record.replace("DNSKEY", "CDNSKEY")}`,
      }))
        expect(await readForeignKsk(await saved(content), zone), how).to.deep.equal(ksk);
    });

    it("refuses a DS record, and a key whose end is on the next line", async () => {
      expect((await failure(dnskeysIn(dsOf(zone, ksk)), code)).message).to.include("A DS record");
      const wrapped = `${record.slice(0, -16)}\nnZ2dnZ2d nZ2dnZ2d`;
      expect((await failure(dnskeysIn(wrapped), code)).message).to.include("line 2");
    });
  });

  it("refuses an approvers file with two SSH keys on one line, instead of skipping an approver", async () => {
    const [ann, bob] = ["A", "Q"].map(
      (letter) => `ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA${letter.repeat(42)}`,
    );
    expect(await readApprovers(await saved(`ann ${ann} a@pc\nbob ${bob}`))).to.have.length(2);
    const joined = await saved(`ann ${ann} a@pcbob ${bob}`);
    expect((await failure(readApprovers(joined), code)).message).to.include("several keys");
  });

  it("keeps the confirmation code of a bundle of release 0.3.0, however its fields are ordered", async () => {
    const archive = ["-xzOf", "test/released/0.3.0-roster.tar.gz", "./admin/cluster.bundle"];
    const file = JSON.parse((await succeed("tar", archive)).stdout.toString()) as object;
    const custodians = ["ann", "bob"].map((name, i) => ({
      name,
      key: Buffer.from(Array.from({ length: 64 }, (_, j) => j + 64 * i + 2)).toString("base64url"),
    }));
    const withKeys = (keys: object): object => ({
      ...file,
      settings: { destroyDelayDays: 7, keys: { threshold: 2, ...keys } },
    });
    const codeOf = (bundle: object, order = (names: string[]) => names): string => {
      const reordered = JSON.stringify(bundle, (_, value: Record<string, unknown>) =>
        value?.constructor === Object
          ? Object.fromEntries(order(Object.keys(value)).map((name) => [name, value[name]]))
          : value,
      );
      return bundleCode(parseBundle(reordered, "bundle"));
    };
    // Release 0.3.0 computed these codes.
    for (const order of [undefined, (names: string[]) => names.toReversed()])
      expect(codeOf(file, order)).to.equal("3893 a8d6 88ea e260 917b f77d b64f 00c1 3088 8f8f");
    expect(codeOf(withKeys({ custodians, custodianThreshold: 2 }))).to.equal(
      "f4fa 540b 8c22 cbd9 318f 5d18 15e0 4fa8 e1c6 24aa",
    );
    for (const order of [undefined, (names: string[]) => names.toSorted()])
      expect(codeOf(withKeys({ custodianThreshold: 2, custodians }), order)).to.equal(
        "bdd1 4696 1a13 2d6e e1d1 f503 f362 2668 e05d d971",
      );
  });
});
