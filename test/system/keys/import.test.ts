/**
 * @module A zone moves from BIND's key files to the nodes, under the same DNSKEYs: signed by dnssec-signzone first, then
 * by Knot through the module, while a validating resolver looks at it. `thsm knot import` takes the keys from Knot's files.
 */
import { expect } from "chai";
import { spawn } from "node:child_process";
import { constants, generateKeyPairSync, randomUUID, verify } from "node:crypto";
import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  writeFileSync,
  existsSync,
} from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { mkdir, rename, rm, writeFile } from "node:fs/promises";
import { reservePort } from "../../support/ports.js";
import type { ImportKeyOptions } from "../../../src/client/index.js";
import type { HsmError } from "../../../src/base/errors.js";
import { succeed, type Outcome } from "../../support/run.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { rejection } from "../../support/errors.js";
import { until } from "../../support/until.js";
import { auditAndClose } from "../../support/final-audit.js";
import { writeSmallZone } from "../../support/small-zone.js";
import { fixture, procedure } from "../../support/steps.js";
import { installed, needs } from "../../support/needs.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { listSavedKeys } from "../../../src/health/jobs/token-keys.js";
import { Control } from "../../../src/knot/control.js";
import { shredKeyFiles, surveyKeyFiles, type SavedKey } from "../../../src/knot/shred.js";
import { dsRecord } from "../../../src/admin/key/ksk.js";

const zone = "threshold.example";

/** A zone's keys: where their files lie, and what Knot has to know of them. */
interface Move {
  readonly algorithm: string;
  readonly keys: string;
  readonly known: readonly (readonly [id: string, size: number, role: string])[];
}

function program(name: string): string {
  return findProgram(name) ?? name;
}

describe("importing keys", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  /** Files without their endings. */
  let ksk: string;
  let zsk: string;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2 });
    ksk = await makeKey("keys", "-a", "RSASHA256", "-b", "2048", "-f", "KSK");
    zsk = await makeKey("keys", "-a", "RSASHA256", "-b", "1280");
  });
  after("leaves a clean history", () => auditAndClose(cluster));

  async function makeKey(folder: string, ...flags: string[]): Promise<string> {
    mkdirSync(cluster.path(folder), { recursive: true });
    const all = ["-q", "-K", cluster.path(folder), ...flags, zone];
    const { stdout } = await succeed("dnssec-keygen", all);
    return cluster.path(folder, stdout.toString("utf8").trim());
  }

  const tagOf = (file: string): number => Number(file.split("+").at(-1));
  const take = (file: string, ...flags: string[]): Promise<Outcome> =>
    cluster.thsm("key", "import", "--label", "test", file, ...flags);

  // A token takes each key only once.
  const importKsk = fixture(async () => {
    copyFileSync(`${ksk}.private`, `${ksk}.private~`);
    const said = await take(`${ksk}.private`, "--id", "01");
    expect(said.code, said.text).to.equal(0);
    return said;
  });
  const importZsk = fixture(async () => {
    const flags = ["--allow-short", "--id", "02", "--expect-tag", String(tagOf(zsk)), "-"];
    const piped = await cluster.run(
      "sh",
      "-c",
      `cat ${zsk}.private | "${process.execPath}" "${thsmProgram}" key import --label zsk ${flags.join(" ")}`,
    );
    expect(piped.code, piped.text).to.equal(0);
    return piped;
  });

  it("prints the unchanged DNSKEY, and lists the copies of the private key that it finds on disk", async () => {
    const said = await importKsk();
    expect(said.stdout.toString("utf8")).to.match(/^[0-9a-f]{32}\n$/);
    expect(said.text).to.contain(`tag ${tagOf(ksk)} as a KSK of ${zone}. (RSASHA256)`);
    for (const copy of [`${ksk}.private`, `'${ksk}.private~'`])
      expect(said.text).to.contain(`shred -u ${copy}\n`);
    const all = await cluster.thsmJson<{ id: string; isImported?: boolean }[]>("key", "list");
    expect(all.find(({ id }) => id === "01")?.isImported).to.equal(true);
  });

  it("accepts a short key on request, and reads a key from a pipe", async () => {
    const refused = await take(`${zsk}.private`);
    expect(refused.text).to.contain("1280 bits, fewer than 2048").and.contain("use --allow-short");
    const piped = await importZsk();
    expect(piped.text).to.contain(`tag ${tagOf(zsk)} as a ZSK`);
  });

  it("opens encrypted PEM with a passphrase from a file", async () => {
    const passphrase = randomUUID();
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
    const [file, secret] = [cluster.path("encrypted.pem"), cluster.path("passphrase")];
    const cipher = { type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase } as const;
    writeFileSync(file, privateKey.export(cipher));
    expect((await take(file)).text).to.contain("--passphrase-source");
    writeFileSync(secret, "wrong\n", { mode: 0o600 });
    expect((await take(file, "--passphrase-source", secret)).text).to.contain("(ERR_WRONG_PIN)");
    writeFileSync(secret, `${passphrase}\n`);
    const said = await take(file, "--passphrase-source", secret);
    expect(said.code, said.text).to.equal(0);
    expect(said.text).to.match(/tag \d+ as a ZSK \(RSASHA256\), or tag \d+ as a KSK/);
  });

  it("prints the DS record of the zone's algorithm, and never guesses one", async () => {
    const sha512 = await makeKey("sha512", "-a", "RSASHA512", "-b", "1031", "-f", "KSK");
    const pem = cluster.path("unknown.pem");
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 1025 });
    writeFileSync(pem, privateKey.export({ type: "pkcs8", format: "pem" }));
    const client = await cluster.client();
    try {
      const options = { token: "dns", label: "ds", allowShort: true };
      const { key: stated } = await client.importKey({ ...options, file: `${sha512}.private` });
      const { stdout } = await succeed("dnssec-dsfromkey", ["-2", `${sha512}.key`]);
      expect(`${dsRecord(stated, zone)}\n`).to.equal(stdout.toString().replace(" IN ", " "));
      expect(() => dsRecord(stated, zone, 8)).to.throw("cannot sign with RSASHA256");

      const { key: open } = await client.importKey({ ...options, file: pem });
      expect([stated.modulusBits, open.modulusBits]).to.deep.equal([1031, 1025]);
      expect(() => dsRecord(open, zone)).to.throw(/specify --algorithm 8 .* or --algorithm 10 /);
      expect(dsRecord(open, zone, 10)).to.match(/ DS \d+ 10 2 /);

      // With 1025 bits, a PSS block is one byte shorter than the modulus.
      const signature = cluster.path("odd.sig");
      const said = await cluster.thsm("sign", "--key", open.keyId, "--pss", "-o", signature, pem);
      expect(said.code, said.text).to.equal(0);
      const key = { key: privateKey, padding: constants.RSA_PKCS1_PSS_PADDING };
      expect(verify("sha256", readFileSync(pem), key, readFileSync(signature))).to.equal(true);
    } finally {
      await client.close();
    }
  });

  it("keeps a label's control characters off the terminal", async () => {
    const label = "ksk\u001B[31m\u009B\u202E\nstate           destroyed";
    const pem = cluster.path("label.pem");
    const { privateKey } = generateKeyPairSync("ed25519");
    writeFileSync(pem, privateKey.export({ type: "pkcs8", format: "pem" }));
    const json = await cluster.thsm("--json", "key", "import", "--label", label, pem);
    expect(JSON.parse(json.stdout.toString())).to.include({ label });
    const others = [
      ["key", "show", label],
      ["key", "refresh", label],
      ["key", "import", "--label", "again", pem],
    ];
    for (const { text } of [
      json,
      ...(await Promise.all(others.map((words) => cluster.thsm(...words)))),
    ]) {
      expect(text)
        .to.contain("ksk\\u")
        .and.not.match(/[^\n -~]|^state +destroyed/m);
    }
  });

  it("refuses each unusable key with a reason, before contacting any node", async () => {
    await importKsk();
    const small = generateKeyPairSync("rsa", { modulusLength: 2048, publicExponent: 3 });
    const exponent3 = cluster.path("exponent3.pem");
    writeFileSync(exponent3, small.privateKey.export({ type: "pkcs1", format: "pem" }));
    const sha1 = await makeKey("old", "-a", "NSEC3RSASHA1", "-b", "2048");
    const other = cluster.path("old", `K${zone}.+008+00001.private`);
    copyFileSync(`${zsk}.private`, other);

    const wrong: [file: string, more: Partial<ImportKeyOptions>, code: string, text: string][] = [
      [`${ksk}.private`, {}, "ERR_CONFLICT", "token dns already has this key"],
      [`${ksk}.private`, { keyTag: 1 }, "ERR_INVALID_ARGUMENT", "expected a key with tag 1"],
      [`${ksk}.key`, {}, "ERR_INVALID_ARGUMENT", "specify the matching .private file"],
      [
        exponent3,
        {},
        "ERR_UNSUPPORTED_MECHANISM",
        "at most 2 nodes can sign, but the cluster has 3",
      ],
      [other, { allowShort: true }, "ERR_INVALID_ARGUMENT", "does not match the file name"],
      [
        `${sha1}.private`,
        {},
        "ERR_INVALID_ARGUMENT",
        "sign sha1 digests, which the policy does not allow",
      ],
      [cluster.path("keys"), {}, "ERR_INVALID_ARGUMENT", "is a directory"],
      [cluster.path("nothing"), {}, "ERR_INVALID_ARGUMENT", "no such file"],
    ];
    const client = await cluster.client();
    try {
      const before = (await client.keys("dns")).length;
      for (const [file, more, code, text] of wrong) {
        const error = await client.importKey({ token: "dns", label: "test", file, ...more }).then(
          () => undefined,
          (one: HsmError) => one,
        );
        expect([error?.code, error?.message.includes(text)], error?.message).to.deep.equal([
          code,
          true,
        ]);
      }
      expect((await client.keys("dns")).length).to.equal(before);
    } finally {
      await client.close();
    }
  });

  it("keeps the zone's DNSKEYs, and a validating resolver sees no failure", async () => {
    await Promise.all([importKsk(), importZsk()]);
    const known = [
      ["01", 2048, "ksk=yes"],
      ["02", 1280, "zsk=yes"],
    ] as const;
    await move({ algorithm: "rsasha256", keys: "keys", known }, ksk);
  });

  it("keeps a zone valid with ECDSAP256SHA256", async () => {
    const keys = "curve";
    const csk = await makeKey(keys, "-a", "ECDSAP256SHA256", "-f", "KSK");
    const signer = await makeKey(keys, "-a", "ECDSAP256SHA256");
    for (const [id, file] of [
      ["03", csk],
      ["04", signer],
    ] as const) {
      const said = await take(`${file}.private`, "--id", id);
      expect(said.code, said.text).to.equal(0);
      expect(said.text)
        .to.contain(`of ${zone}. (ECDSAP256SHA256)`)
        .and.contain(`tag ${tagOf(file)}`);
    }
    const all = await cluster.thsmJson<{ id: string; algorithm: string; isImported?: boolean }[]>(
      "key",
      "list",
    );
    expect(all.find(({ id }) => id === "03")).to.include({ algorithm: "p256", isImported: true });
    const known = [
      ["03", 256, "ksk=yes"],
      ["04", 256, "zsk=yes"],
    ] as const;
    await move({ algorithm: "ecdsap256sha256", keys, known }, csk);
  });

  needs(installed("knotd")).describe("with thsm knot import", () => {
    const step = procedure();
    const zones = ["listed.test", "a.test", "b.test"];
    let earlier: string[];
    const path = (name: string): string => cluster.path("knot", name);
    const tool = async (name: string, ...args: string[]): Promise<string> =>
      (
        await succeed(findProgram(name)!, ["-c", path("knot.conf"), ...args], { env: cluster.env })
      ).stdout.toString();
    const moveIn = (...flags: string[]): Promise<Outcome> =>
      cluster.thsm("knot", "import", "--socket", path("knot.sock"), ...flags);
    const generate = async (name: string, ...attributes: string[]): Promise<string> =>
      (await tool("keymgr", name, "generate", "publish=0", "active=0", ...attributes)).trim();
    const listed = (): Promise<{ keyId: string; id: string }[]> => cluster.thsmJson("key", "list");
    const held = async (): Promise<string[]> =>
      (await listed()).filter(({ keyId }) => !earlier.includes(keyId)).map(({ id }) => id);

    async function configure(policy: string, token = "dns"): Promise<void> {
      await writeFile(
        path("knot.conf"),
        `server:\n  rundir: ${path("")}\ndatabase:\n  storage: ${path("")}
keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=${token};pin-value=${cluster.pin} ${cluster.module}"
policy:\n  - id: own\n    ${policy}
template:
  - id: signed
    file: ${path("zone")}
    zonefile-sync: -1
    dnssec-signing: on
    dnssec-policy: own
zone:
  - domain: listed.test
    template: signed
  - domain: catalog.test
    file: ${path("catalog.zone")}
    catalog-role: interpret
    catalog-template: signed\n`,
      );
    }

    before(async () => {
      earlier = (await listed()).map(({ keyId }) => keyId);
      await mkdir(path(""));
      const apex = "$TTL 60\n@ SOA ns.invalid. host.invalid. 1 1h 1h 1w 60\n@ NS ns.invalid.\n";
      await writeFile(path("zone"), apex);
      const members = 'version TXT "2"\na.zones PTR a.test.\nb.zones PTR b.test.\n';
      await writeFile(path("catalog.zone"), apex + members);
      await configure("manual: off");
      const env = { ...process.env, ...cluster.env };
      cluster.adopt(
        spawn(findProgram("knotd")!, ["-c", path("knot.conf")], { env, stdio: "ignore" }),
      );
      await until("Knot has its socket", () => existsSync(path("knot.sock")));
      await until("Knot has loaded all zones", async () => {
        const text = await tool("knotc", "zone-status", "+serial");
        return text.match(/serial: \d/g)?.length === 4;
      });
    });

    step("imports the keys of all zones, but advises no switch while they can roll", async () => {
      const { code, text } = await moveIn();
      expect(code, text).to.equal(3);
      for (const name of zones) expect(text).to.include(name);
      expect(text).to.include("manual: on").and.not.include("catalog.test");
      expect(await held()).to.have.length(6);
      const labels = await cluster.thsmJson<{ label: string }[]>("key", "list");
      expect(labels.filter(({ label }) => /^a\.test\. [KZ]SK \d+$/.test(label))).to.have.length(2);
    });

    step("names each key that it cannot import, and imports the others", async () => {
      await configure("manual: on");
      await tool("knotc", "-b", "reload");
      const [missing, taken] = [await generate("a.test"), await generate("a.test")];
      await rename(path(`keys/keys/${missing}.pem`), path("missing.pem"));
      await cluster.thsmJson(
        "key",
        "generate",
        "--algorithm",
        "p256",
        "--label",
        "x",
        "--id",
        taken,
      );
      await generate("b.test", "algorithm=7", "size=1024");
      const shared = await generate("a.test", "algorithm=15", "ksk=yes");
      await tool("keymgr", "b.test", "share", shared, "a.test");
      await writeFile(path("other.key"), await tool("keymgr", "listed.test", "dnskey"));
      await tool("keymgr", "b.test", "import-pub", path("other.key"));

      const { code, stdout, text } = await moveIn("--json");
      expect(code, text).to.equal(3);
      expect(
        (JSON.parse(stdout.toString()) as { problems: string[] }).problems,
        text,
      ).to.have.length(3);
      for (const part of [
        `${missing}.pem does not exist`,
        `key with the id ${taken}`,
        "--allow-short",
      ])
        expect(text).to.include(part);
      expect(await held())
        .to.include(shared)
        .and.have.length(8);
      await rename(path("missing.pem"), path(`keys/keys/${missing}.pem`));
      await tool("keymgr", "a.test", "delete", taken);
    });

    step("imports only the rest when it is repeated", async () => {
      const { code, text } = await moveIn("--allow-short");
      expect(code, text).to.equal(0);
      expect(await held()).to.have.length(10);
      const client = await cluster.client();
      const keys = await client.keys("dns").finally(() => client.close());
      expect(keys.filter(({ policy }) => policy.hashes.includes("sha1"))).to.have.length(1);
    });

    const files = (): string[] => readdirSync(path("keys/keys")).toSorted();
    /** This cluster has no custodians. shred.test.ts has real backups and a rehearsal. */
    async function shred(
      change: (key: SavedKey) => Partial<SavedKey>,
      hasDecoys = false,
    ): Promise<string[]> {
      const token = await listSavedKeys(cluster.env["THSM_CONFIG"]!);
      const saved = token.map((key) => ({
        ...key,
        danger: undefined,
        isRehearsed: true,
        ...change(key),
      }));
      if (hasDecoys)
        saved.unshift(...token.map((key) => ({ ...key, danger: undefined, isRehearsed: true })));
      const { kept } = await shredKeyFiles(
        await surveyKeyFiles(Control.atSocket(path("knot.sock"))),
        saved,
      );
      return [...new Set(kept.map(({ reason }) => reason))];
    }

    step("destroys no key file that Knot uses, or whose key has no backup", async () => {
      const before = files();
      expect((await shred(() => ({}))).join()).to.match(/^Knot does not sign/);
      await configure("manual: on\n    keystore: hsm", "wrong-token");
      await tool("knotc", "reload");
      expect((await shred(() => ({}))).join()).to.match(/^Knot does not sign/);
      await configure("manual: on\n    keystore: hsm");
      await tool("knotc", "-b", "reload");
      const { code, text } = await cluster.thsm("knot", "shred", "--socket", path("knot.sock"));
      expect([code, text]).to.match(/^3,kept .*it has no backup[^]*Destroyed 0 key files/);
      expect((await shred(() => ({ id: "00" }))).join()).to.match(/^the token lacks/);
      expect((await shred(() => ({ key: "AAAA" }))).join()).to.match(/^the token lacks/);
      expect(files()).to.deep.equal(before);
    });

    step("destroys no key file if Knot drops the command that proves its login", async () => {
      const [before, control] = [files(), Control.atSocket(path("knot.sock"))];
      // knotc prints this while a reload holds Knot's lock.
      control.complete = () => Promise.resolve({ text: "OK\n", errors: [] });
      expect((await rejection(surveyKeyFiles(control), Error)).message).to.include("busy");
      expect(files()).to.deep.equal(before);
    });

    step("destroys all of a zone's files or none, and never an unknown file", async () => {
      await writeFile(path("keys/keys/other.pem"), "");
      const before = files();
      expect((await shred(() => ({ isRehearsed: false }))).join()).to.include("no rehearsal");
      for (const fault of [{ isRehearsed: false }, { danger: "lost" }])
        await shred(() => fault, true);
      expect(files()).to.deep.equal(before);
      // b.test shares a key with a.test, and so keeps its files too.
      const [zskOfA] = /^\w+(?= .* ZSK)/m.exec(await tool("keymgr", "a.test", "list"))!;
      await shred(({ id }) => (id === zskOfA ? { danger: "lost" } : {}));
      const listing = await tool("keymgr", "listed.test", "list");
      expect(files())
        .to.deep.equal(before.filter((name) => !listing.includes(name.slice(0, -4))))
        .and.have.length(before.length - 2);
      expect((await shred(() => ({}))).join()).to.match(/^no zone has this key/);
      expect(files()).to.deep.equal(["other.pem"]);
      await tool("knotc", "-b", "zone-sign", "listed.test", "a.test");
      expect((await moveIn()).code).to.equal(0);
    });

    step("fails if Knot's key database is gone", async () => {
      await rm(path("keys"), { recursive: true });
      const { code, text } = await moveIn();
      expect(text).to.include("ERR_NAME_SERVER");
      expect(code).to.equal(2);
    });
  });

  /** From BIND's files to Knot with the token. `ksk`: whom the resolver trusts. */
  async function move(
    { algorithm: name, keys: folder, known }: Move,
    trusted: string,
  ): Promise<void> {
    const port = await reservePort();
    const path = (file: string): string => cluster.path(`knot-${name}`, file);
    mkdirSync(path("db"), { recursive: true });
    await writeSmallZone(path("unsigned"), 10);
    const files = ["-o", zone, "-f", path("signed"), path("unsigned")];
    await succeed("dnssec-signzone", ["-S", "-K", cluster.path(folder), "-d", path(""), ...files]);
    await succeed("dnssec-verify", ["-o", zone, path("signed")]);

    const configure = (more: string): void =>
      writeFileSync(
        path("knot.conf"),
        `server:
    rundir: "${path("")}"
    listen: 127.0.0.1@${port}
log:
  - target: "${path("log")}"
    any: info
database:
    storage: "${path("db")}"
${more}`,
      );
    configure(`zone:\n  - domain: ${zone}\n    file: "${path("signed")}"\n`);
    const conf = ["-c", path("knot.conf")];
    const server = cluster.adopt(
      spawn(program("knotd"), conf, { stdio: "ignore", env: cluster.env }),
    );
    const logged = (): string => readFileSync(path("log"), "utf8");

    const key = readFileSync(`${trusted}.key`, "utf8").replaceAll(/^;.*\n/gm, "");
    const [, data = ""] = /DNSKEY (.*)/.exec(key) ?? [];
    const [flags, protocol, algorithm, ...base64] = data.trim().split(/\s+/);
    const anchor = `${zone}. static-key ${flags} ${protocol} ${algorithm} "${base64.join("")}"`;
    writeFileSync(path("anchor"), `trust-anchors { ${anchor}; };\n`);
    const resolve = async (type: string): Promise<string> => {
      const where = ["@127.0.0.1", "-p", String(port), "-a", path("anchor"), `+root=${zone}`];
      return (await cluster.run(program("delv"), ...where, zone, type)).text;
    };
    const keys = async (): Promise<string[]> =>
      (await resolve("DNSKEY"))
        .split("\n")
        .flatMap((line) => /\sDNSKEY\s+25[67] .*/.exec(line) ?? [])
        .toSorted();
    await until("knotd serves what BIND has signed", async () =>
      (await resolve("SOA")).includes("; fully validated"),
    );
    const before = await keys();
    expect(before).to.have.length(2);

    const over = new AbortController();
    const breaks: string[] = [];
    const watch = (async () => {
      while (!over.signal.aborted) {
        const text = await resolve("SOA");
        if (!text.includes("; fully validated")) breaks.push(text);
        await sleep(100);
      }
    })();
    const pin = `${cluster.dir}/client/pin`;
    configure(`keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-source=${pin} ${cluster.module}"
policy:
  - id: moved
    keystore: hsm
    algorithm: ${name}
    manual: on
zone:
  - domain: ${zone}
    file: "${path("unsigned")}"
    zonefile-sync: -1
    zonefile-load: difference-no-serial
    journal-content: all
    dnssec-signing: on
    dnssec-policy: moved
`);
    for (const [id, size, role] of known) {
      const all = [zone, "import-pkcs11", id, `algorithm=${name}`, `size=${size}`, role];
      await succeed(program("keymgr"), [...conf, ...all, "active=+0"], { env: cluster.env });
    }
    await succeed(program("knotc"), [...conf, "reload"], { env: cluster.env });
    await until("Knot has signed", () => /DNSSEC, successfully signed/.test(logged()));
    // Knot flushes the zone only after it has switched to the new signatures.
    mkdirSync(path("out"));
    const flush = [...conf, "-b", "zone-flush", zone, "+outdir", path("out")];
    await succeed(program("knotc"), flush, { env: cluster.env });
    await until("the new signatures are served", async () =>
      (await resolve("SOA")).includes("; fully validated"),
    );
    over.abort();
    await watch;
    expect(breaks).to.deep.equal([]);
    expect(await keys()).to.deep.equal(before);

    const [flushed = ""] = readdirSync(path("out"));
    await succeed("dnssec-verify", ["-o", zone, path(`out/${flushed}`)]);
    server.kill();
  }
});
