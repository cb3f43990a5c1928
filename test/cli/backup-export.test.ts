/** @module `thsm backup export`, on a machine without a cluster. BIND's tools judge the key files. */
import { createPublicKey, generateKeyPairSync, randomBytes, type KeyObject } from "node:crypto";
import { copyFile, cp, mkdir, readdir, readFile, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { numberIn } from "../../src/client/import/private-key.js";
import { encryptBackup } from "../../src/keys/custodians/backup.js";
import { readCustodian } from "../../src/keys/custodians/key-file.js";
import { dnskeyRecordOf, dsOf, keyTagOf } from "../../src/dns/dnskey.js";
import { dnskeyOf } from "../../src/keys/public-key.js";
import { findProgram } from "../../src/base/process/find-program.js";
import { privateKeyBytes } from "../../src/scheme/rsa/shoup-integers.js";
import { answered, approve, asking, createCustodians, keyFlagsOf } from "../support/custodians.js";
import { archivesWithStateFiles } from "../released/releases.js";
import { archivesWithBackups, unpackBackups } from "../support/released-backups.js";
import { succeed } from "../support/run.js";
import { until } from "../support/until.js";
import { TestBed } from "../support/test-bed.js";

const zone = "example.com.";

describe("thsm backup export", function () {
  this.timeout(300_000);
  const scratch = new TestBed();
  const [anna, bert] = [keyFlagsOf(scratch, "anna"), keyFlagsOf(scratch, "bert")];
  const backups = scratch.path("backups");
  const keys: Record<string, KeyObject> = {};
  let runs = 0;

  before(async () => {
    const files = await createCustodians(scratch, ["anna", "bert", "carla", "dora"]);
    const people = await Promise.all(files.map(readCustodian));
    await mkdir(backups);
    const ec = () => generateKeyPairSync("ec", { namedCurve: "P-256" });
    const pairs = {
      imported: generateKeyPairSync("rsa", { modulusLength: 1024, publicExponent: 257 }),
      ksk: ec(),
      zsk: ec(),
      foreign: ec(),
      forged: ec(),
      ed: generateKeyPairSync("ed25519"),
    };
    for (const [label, { publicKey, privateKey }] of Object.entries(pairs)) {
      keys[label] = publicKey;
      const { d, p, q, e } = (label === "forged" ? ec().privateKey : privateKey).export({
        format: "jwk",
      });
      const [algorithm, scheme, encoding] =
        label === "imported"
          ? ["rsa", "shoup-integers", "pkcs1v15"]
          : label === "ed"
            ? ["ed25519", "frost", "eddsa"]
            : ["p256", "prss", "ecdsa"];
      const whole =
        p === undefined
          ? Buffer.from(d!, "base64url")
          : privateKeyBytes({ p: numberIn(p), q: numberIn(q), publicExponent: numberIn(e) });
      const subject = {
        key: randomBytes(16).toString("hex"),
        epoch: 0,
        token: "dns",
        label,
        id: "0a",
        algorithm,
        scheme,
        encodings: [encoding],
        hashes: ["sha256", "sha512"],
        maxInputs: 64,
        proofs: "on-failure",
        client: "alice",
        publicKey: publicKey.export({ format: "der", type: "spki" }).toString("base64url"),
      };
      const custodians = label === "foreign" ? people.slice(2) : people.slice(0, 3);
      const bytes = await encryptBackup(whole, subject as never, { custodians, opening: 2 });
      await writeFile(join(backups, `${label}.backup`), bytes);
    }
  });
  after(() => scratch.close());

  function exporting(flags: string[], from = backups) {
    const [out, exchange] = [scratch.path(`keys${++runs}`), scratch.path(`exchange${runs}`)];
    const words = ["backup", "export", "--exchange", exchange, "--out", out, ...flags, from];
    const start = (onScreen: (text: string) => void = () => {}) =>
      scratch.thsmOnScreen(onScreen, ...words);
    return { out, start };
  }

  /** Signs a zone with all keys of the directory, and returns their DS records as BIND computes them. */
  async function signedWith(directory: string): Promise<string[]> {
    const file = `${directory}.zone`;
    await writeFile(file, "$TTL 1h\n@ SOA ns root 1 1h 15m 1w 1h\n@ NS ns\nns A 192.0.2.1\n");
    const options = { cwd: dirname(file) };
    await succeed("dnssec-signzone", ["-S", "-z", "-K", directory, "-o", zone, file], options);
    await succeed("dnssec-verify", ["-z", "-o", zone, `${file}.signed`]);
    const { stdout } = await succeed("dnssec-dsfromkey", ["-2", "-f", `${file}.signed`, zone]);
    return stdout.toString().trim().replaceAll(" IN ", " ").split("\n");
  }

  const dnskey = (label: string, flags = 257) => ({ ...dnskeyOf(keys[label]!, []), flags });

  it("exports only the published DNSKEYs' private keys, readable only by their owner, after warning each custodian", async () => {
    const unsaved = dnskeyOf(generateKeyPairSync("ec", { namedCurve: "P-256" }).publicKey, []);
    const published = [dnskey("ksk"), dnskey("zsk", 256), { ...unsaved, flags: 256 }];
    const file = scratch.path("dnskeys.txt");
    await writeFile(file, published.map((one) => dnskeyRecordOf(zone, one)).join("\n"));
    const { out, start } = exporting(["--dnskeys", file]);
    const asked = await asking(start);
    const screen = await approve(asked, anna);
    expect(screen).to.match(/^EXPORT +of 2 keys/m);
    expect(screen).to.match(/^FOR GOOD .*loses its guard and its limits/m);
    expect(screen).to.match(/^WARNING .*obtains the private keys/m);
    expect(screen)
      .to.include(dsOf(zone, dnskey("ksk")))
      .and.not.include(asked.fingerprint);
    expect(await readdir(out)).to.deep.equal([]);
    await approve(asked, bert);
    const { code, text, stdout } = await asked.outcome;
    expect(code, text).to.equal(2);
    expect(stdout.toString()).to.include(
      `ZSK ${keyTagOf(published[2]!)} of ${zone} was not exported`,
    );
    const names = await readdir(out);
    expect(names).to.have.lengthOf(4);
    for (const name of names) {
      expect((await stat(join(out, name))).mode & 0o777).to.equal(0o600);
      const secret = /PrivateKey: (.+)/.exec(await readFile(join(out, name), "utf8"))?.[1];
      if (name.endsWith(".private")) expect(text).not.to.include(secret!);
    }
    expect((await stat(out)).mode & 0o777).to.equal(0o700);
    expect(await signedWith(out)).to.deep.equal([dsOf(zone, dnskey("ksk"))]);
    expect(stdout.toString()).to.include(dsOf(zone, dnskey("ksk")));
  });

  it("reads a zone's name in a file as in a flag, and prints keymgr commands that work for any name", async () => {
    const zones = {
      "bücher.example.": "xn--bcher-kva.example.",
      "0/26.2.0.192.in-addr.arpa.": "",
      ".": "",
    };
    const records = Object.keys(zones).map((name) =>
      dnskeyRecordOf(zone, dnskey("ksk")).replace(zone, name),
    );
    const file = scratch.path("names.txt");
    await writeFile(file, [...records, `${zone} DNSKEY 257 3 16 ${"A".repeat(76)}`].join("\n"));
    const { code, text } = await answered(exporting(["--dnskeys", file]).start, [anna, bert]);
    expect(code, text).to.equal(0);
    expect(text).to.match(/skipped key \d+ of example.com., because no cluster supports ED448/);
    const keymgr = `keymgr() { '${findProgram("keymgr")}' -D '${scratch.path("kasp")}' "$@"; }`;
    await succeed("sh", ["-ec", [keymgr, ...text.match(/^  keymgr .*/gm)!].join("\n")]);
    for (const [typed, ascii] of Object.entries(zones)) {
      const ds = dsOf(ascii || typed, dnskey("ksk"));
      expect(text).to.include(ds);
      const show = `${keymgr}; keymgr ${ascii || typed} ds; keymgr ${ascii || typed} list`;
      const { stdout } = await succeed("sh", ["-ec", show]);
      expect(stdout.toString().toUpperCase())
        .to.include(ds.slice(-64))
        .and.match(/CSK|ZSK=YES/);
    }
    await writeFile(file, records[0]!.replace("ü", "ü!"));
    expect((await exporting(["--dnskeys", file]).start()).text).to.match(/line 1.*name is invalid/);
  });

  it("writes no key file among files that travel", async () => {
    const [stick, copy] = [scratch.path("stick"), scratch.path("copy")];
    await cp(backups, copy, { recursive: true });
    for (const out of [stick, join(stick, "keys"), join(copy, "keys")]) {
      const flags = [
        "--zone",
        zone,
        "--ksk",
        "ksk",
        "--exchange",
        stick,
        "--out",
        out,
        "--wait",
        "1",
      ];
      const { text } = await exporting(flags, copy).start();
      expect(text).to.include("whose files are copied").and.not.include("fingerprint");
    }
  });

  it("finds an imported RSA key and its algorithm by the tag of a DS record", async () => {
    const ksk = { ...dnskey("imported"), algorithm: 10 };
    const ambiguous = await exporting(["--zone", zone, "--ksk", "imported"]).start();
    expect(ambiguous.text).to.match(/ambiguous.*RSASHA256.*RSASHA512/);
    const { out, start } = exporting(["--zone", zone, "--ksk", `${keyTagOf(ksk)}`]);
    const { code, text } = await answered(start, [anna, bert]);
    expect(code, text).to.equal(0);
    expect(await signedWith(out)).to.deep.equal([dsOf(zone, ksk)]);
  });

  it("accepts a custodian's answer file under any file name", async () => {
    const asked = await asking(exporting(["--zone", zone, "--ksk", "ksk"]).start);
    for (const [i, one] of [anna, bert].entries())
      await approve(asked, [...one, "--out", join(dirname(asked.file), `mail${i}.txt`)]);
    expect((await asked.outcome).code).to.equal(0);
  });

  it("ignores the answers to another request for the same key", async () => {
    const [first, second] = [1, 2].map(() => exporting(["--zone", zone, "--ksk", "ksk"]));
    let screen = "";
    const other = await asking(first!.start);
    const own = await asking((show) => second!.start((text) => (show(text), (screen += text))));
    for (const custodian of [anna, bert]) await approve(other, custodian);
    for (const name of await readdir(dirname(other.file))) {
      if (name.endsWith(".answer"))
        await copyFile(join(dirname(other.file), name), join(dirname(own.file), `old-${name}`));
    }
    await until(
      "both refusals",
      () => screen.match(/belongs to a different request/g)?.length === 2,
    );
    expect(await readdir(second!.out)).to.deep.equal([]);
    for (const custodian of [anna, bert]) await approve(own, custodian);
    for (const { outcome } of [other, own]) expect((await outcome).code).to.equal(0);
  });

  it("still exports a key if other backups are for other custodians, are forged, or hold an Ed25519 key", async () => {
    const names = ["--ksk", "ksk", "--zsk", "foreign,forged,ed"];
    const { out, start } = exporting(["--zone", zone, ...names]);
    let screen = "";
    const asked = await asking((show) => start((text) => (show(text), (screen += text))));
    for (const custodian of [anna, bert]) await approve(asked, custodian);
    await until("the wait for the others", () => /still waiting for .*dora.* foreign/.test(screen));
    expect(await signedWith(out)).to.deep.equal([dsOf(zone, dnskey("ksk"))]);
    for (const name of ["carla", "dora"]) await approve(asked, keyFlagsOf(scratch, name));
    const { code, text } = await asked.outcome;
    expect(code, text).to.equal(2);
    expect(text).to.match(/not exported: the private key in the backup does not match/);
    expect(text).to.match(/not exported: an Ed25519 key cannot be written as a key file/);
    expect(await readdir(out)).to.have.lengthOf(4);
  });

  it("does not ask the custodians if the export is certain to fail", async () => {
    const open = scratch.path("open");
    await mkdir(open, { mode: 0o750 });
    for (const [flags, reason] of [
      [[], /name the keys .* These keys have backups: .*ksk \(/],
      [["--zone", zone, "--ksk", "ed"], /Ed25519 key cannot be written.*--as-new/],
      [["--zone", zone, "--ksk", "none"], /no backup is of a DNSSEC key named none/],
      [["--zone", zone, "--ksk", "ksk", "--out", backups], /it is not empty/],
      [["--zone", zone, "--ksk", "ksk", "--out", open], /mode 700/],
    ] as const) {
      const { code, text } = await exporting([...flags]).start();
      expect(code, text).to.equal(2);
      expect(text).to.match(reason).and.not.include("fingerprint");
    }
  });

  for (const archive of [...archivesWithBackups, ...archivesWithStateFiles]) {
    it(`opens the backups of ${archive}`, async () => {
      const { directory, custodians, pemOf } = await unpackBackups(archive, scratch.root);
      const labels = archive.endsWith("roster") ? ["p256", "p384"] : ["ksk"];
      const algorithm = labels.length > 1 ? [] : ["--algorithm", "8"];
      const flags = ["--zone", zone, "--ksk", labels.join(), ...algorithm];
      const { out, start } = exporting(flags, directory);
      const { code, text } = await answered(start, custodians);
      expect(code, text).to.equal(0);
      const expected = [];
      for (const label of labels)
        expected.push(dsOf(zone, dnskeyOf(createPublicKey(await readFile(pemOf(label))), [])));
      expect(await signedWith(out)).to.have.members(expected);
    });
  }
});
