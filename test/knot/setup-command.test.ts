/** @module `thsm knot setup` with a real Knot's tools. No server runs. */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { runThsm } from "../support/commands.js";
import { installed, need, needs } from "../support/needs.js";
import { run, type Outcome } from "../support/run.js";

const newerKnot = resolve(".tools/knot");
const single = "--zone example.com";
const pair = `${single} --listen 127.0.0.11 --peer 127.0.0.12 --source 127.0.0.10 --secondary 127.0.0.21`;

/** That of Debian 12 and 13, without most comments. */
const debianConfig = (storage: string): string => `server:
    rundir: "/run/knot"
    user: knot:knot
    automatic-acl: on
#    listen: [ 127.0.0.1@53, ::1@53 ]

log:
  - target: syslog
    any: info

database:
    storage: "${storage}"

remote:

template:
  - id: default
    storage: "${storage}"
    file: "%s.zone"

zone:
`;

needs(installed("keymgr")).describe("thsm knot setup", () => {
  let dir: string, PATH: string;
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-setup-"));
    await Promise.all(["etc", "bin"].map((name) => mkdir(join(dir, name))));
    PATH = `${dir}/bin:${process.env["PATH"]}`;
  });
  afterEach(() => rm(dir, { recursive: true }));

  const at = (name: string): string => join(dir, "etc", name);
  const own = (): Promise<string> => readFile(at("thsm.conf"), "utf8");
  const edit = async (from: string, to: string): Promise<void> =>
    writeFile(at("thsm.conf"), (await own()).replace(from, to));

  function attempt(flags: string, ...more: string[]): Promise<Outcome> {
    const places = ["--knot-config", at("knot.conf"), "--storage", dir, "--parent", "127.0.0.1"];
    const words = ["--json", "knot", "setup", ...places, ...flags.split(" "), ...more];
    return runThsm(words, { env: { ...process.env, PATH } });
  }

  async function setUp(flags: string): Promise<Record<string, unknown>> {
    const { code, text, stdout } = await attempt(flags);
    expect(code, text).to.equal(0);
    return JSON.parse(stdout.toString()) as Record<string, unknown>;
  }

  async function files(): Promise<Record<string, string>> {
    const names = await readdir(at(""));
    const all = names.map(async (name) => [name, await readFile(at(name), "utf8")] as const);
    return Object.fromEntries(await Promise.all(all));
  }

  async function refusal(flags: string, ...more: string[]): Promise<string> {
    const before = await files();
    const { code, text } = await attempt(flags, ...more);
    expect(code, text).not.to.equal(0);
    expect(await files(), text).to.deep.equal(before);
    return text;
  }

  for (const [flag, value, reason] of [
    ["--listen", "ns.example.net", "one IP address"],
    ["--listen", "0.0.0.0", "one IP address"],
    ["--zone", "a.test\nacl:", "--zone"],
    ["--policy", "nsec3", "must have the form"],
    ["--policy", "nsec3=on\nmanual: off", "must have the form"],
    ["--policy", "nsec4=on", "nsec4"],
    ["--policy", "manual=off", "needs manual: on"],
    ["--policy", "ds-push=parent", "unsupported setting: ds-push"],
    ["--token", 'a"b', "must have the form"],
    ["--catalog", "catalog.invalid", "--catalog needs --source"],
    ["--peer", "127.0.0.12", "--peer needs --source"],
  ] as const)
    it(`refuses ${flag} ${JSON.stringify(value)}, and leaves no file`, async () => {
      expect(await refusal(single, flag, value)).to.include(reason);
    });

  it("adds one line to Debian's knot.conf, quiets its log, and then changes nothing", async () => {
    await writeFile(at("knot.conf"), debianConfig(dir));
    expect(await setUp(single)).to.include({ hasChanged: true });
    const first = await files();
    expect(first["knot.conf"]?.replace(/server: info[^]*control: critical/, "any: info")).to.equal(
      `include: thsm.conf\n${debianConfig(dir)}`,
    );
    expect(first["knot.conf"]).to.include("control: critical");
    expect(await setUp(single)).to.include({ hasChanged: false });
    expect(await files()).to.deep.equal(first);
  });

  it("restores the files if knot.conf already has one of the zones", async () => {
    const mine = "zone:\n  - domain: mine.test\n";
    await writeFile(at("knot.conf"), mine);
    expect(await refusal("--zone mine.test")).to.include("duplicate identifier");
    await setUp(single);
    expect(await refusal("--zone mine.test")).to.include("duplicate identifier");
  });

  it("keeps the policy, including a pause, when a zone is added", async () => {
    await setUp(`${single} --policy algorithm=ed25519 --policy nsec3=on --policy dnskey-ttl=`);
    await edit("thsm-automatic", "thsm-paused\n\n# The operator's remark");
    await setUp(`${single} --zone example.org --policy nsec3=`);
    expect(await own())
      .to.include("domain: example.org")
      .and.include("algorithm: ed25519")
      .and.include("comment: thsm-paused")
      .and.not.match(/nsec3|dnskey-ttl|thsm-automatic/);
  });

  needs(need(existsSync(newerKnot), "bin/setup --with-knot")).describe("with Knot 3.4", () => {
    beforeEach(() => (PATH = `${dir}/bin:${newerKnot}:${PATH}`));

    const pretendRelease = (release: string): Promise<void> =>
      writeFile(
        join(dir, "bin/keymgr"),
        `#!/bin/sh\n[ "$1" != -V ] || exec echo keymgr ${release}\nexec '${newerKnot}/keymgr' "$@"\n`,
        { mode: 0o755 },
      );

    it("keeps its TSIG keys private, and prints settings that Knot accepts", async () => {
      const flags = `${pair} --catalog catalog.invalid`;
      const printed = await setUp(flags);
      const first = await files();
      expect(await setUp(flags)).to.deep.equal({ ...printed, hasChanged: false });
      expect(await files()).to.deep.equal(first);
      expect((await stat(at("signers.tsig"))).mode & 0o777).to.equal(0o640);
      for (const name of ["source", "secondary"]) {
        await writeFile(at(name), `database:\n  storage: ${dir}\n${String(printed[name])}`);
        const { code, text } = await run(`${newerKnot}/knotc`, ["-c", at(name), "conf-check"]);
        expect(code, text).to.equal(0);
      }
    });

    it("generates no TSIG key on the second signer", async () => {
      expect(await refusal(`${pair} --second`)).to.include("source.tsig from the first signer");
    });

    it("never changes the parity of a signer's serials", async () => {
      await setUp(pair);
      expect(await refusal(`${pair} --second`)).to.include("remove --second");
      await rm(at("thsm.conf"));
      await setUp(`${pair} --second`);
      expect(await own()).to.include("serial-modulo: 1/2");
      expect(await refusal(pair)).to.include("add --second");
    });

    it("turns takeovers on for a new pair, and leaves them off once they are off", async () => {
      await setUp(single);
      await setUp(pair);
      expect(await own()).to.include("thsm-takeover");
      await edit("thsm-takeover", "thsm-no-takeover");
      expect(await setUp(pair)).to.include({ hasChanged: false });
    });

    it("gives Knot many threads only for a few zones that may be large, and keeps an operator's number", async () => {
      await pretendRelease("3.5.4");
      const threads = async (flags: string): Promise<string | undefined> => {
        await setUp(flags);
        return /signing-threads: (\d+)/.exec(await own())?.[1];
      };
      expect(await threads("--zone big.example")).to.equal("32");
      await writeFile(join(dir, "big.example.zone"), ";\n".repeat(1 << 20));
      expect(await threads("--zone Big.Example.")).to.equal("256");
      const source = "--listen 192.0.2.11 --source 192.0.2.10";
      const eleven = Array.from({ length: 11 }, (_, i) => `--zone z${i}.example`).join(" ");
      expect(await threads(`${source} ${eleven}`)).to.equal("32");
      expect(await threads(`${source} --zone example`)).to.equal("256");
      expect(await threads(`${source} --zone example --catalog catalog.invalid`)).to.equal("32");
      await edit("signing-threads: 32", "signing-threads: 256");
      expect(await threads(`${source} --catalog catalog.invalid`)).to.equal("256");
      await setUp(`${source} --zone example --policy signing-threads=32`);
      expect(await threads(`${source} --zone example`)).to.equal("32");
    });

    it("avoids the known defects of each release", async () => {
      const settings: Record<string, string> = {};
      for (const release of ["3.3.1", "3.3.2", "3.4.9", "3.4.10", "3.5.3", "3.5.4", "3.6.0"]) {
        await pretendRelease(release);
        await setUp(single);
        settings[release] = (await own())
          .match(/background-workers|timeout: 7200|signing-threads/g)!
          .join();
      }
      expect(settings).to.deep.equal({
        "3.3.1": "background-workers",
        "3.3.2": "background-workers,signing-threads",
        "3.4.9": "background-workers,signing-threads",
        "3.4.10": "signing-threads",
        "3.5.3": "background-workers,signing-threads",
        "3.5.4": "signing-threads",
        "3.6.0": "timeout: 7200,signing-threads",
      });
      for (const release of ["3.3.9", "3.5.7"]) {
        await pretendRelease(release);
        expect(await refusal(pair)).to.include(`but this is ${release}`);
      }
    });
  });
});
