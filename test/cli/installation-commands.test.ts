/** @module The commands of an installation, as a playbook repeats them and as a person mistypes them. */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { runThsm } from "../support/commands.js";
import { run, type Outcome } from "../support/run.js";
import { programOf } from "../support/agents.js";

interface Result {
  readonly changed: boolean;
  readonly code: string;
  readonly line: string;
  readonly fingerprint: string;
}

describe("the thsm commands that install a cluster", function () {
  this.timeout(120_000);
  let dir: string, code: string;
  const at = (name: string): string => join(dir, name);
  const thsm = (line: string): Promise<Outcome> => runThsm(line.split(" "), { cwd: dir });
  const bare = "cluster new --name z --token dns=c1 mail";
  const custodians = "--custodians anna/anna.custodian.toml bert/bert.custodian.toml";
  const cluster = `${bare} ${custodians} --allow-no-spare`;
  const custodian = "custodian create --name anna --out anna --passphrase-out";
  const enrolments = [
    "enroll node n1 --out n1",
    "enroll node n2 --out n2",
    "enroll client c1 --out c1 --pin-source pin",
    "enroll server s1 --out s1 --host 127.0.0.1",
    "enroll auditor aud --out aud",
  ];

  async function json(line: string): Promise<Result> {
    const outcome = await thsm(`--json ${line}`);
    expect(outcome.code, outcome.text).to.equal(0);
    return JSON.parse(outcome.stdout.toString()) as Result;
  }

  async function expectFailure(line: string, text: string, exitCode: number = 2): Promise<void> {
    const outcome = await thsm(line);
    expect(outcome.text, line).to.include(text);
    expect(outcome.code, line).to.equal(exitCode);
  }

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-installation-"));
    writeFileSync(at("pin"), "p".repeat(31), { mode: 0o600 });
    const lines: string[] = [];
    for (const one of enrolments) {
      const { changed, line } = await json(one);
      expect(changed).to.equal(true);
      lines.push(line);
    }
    const quoted = lines[0]!.replaceAll(/.{1,60}/g, "> $&\n");
    writeFileSync(at("mail"), `Hello,\n\n${lines.join("\nand\n")}\nRegards, Ann\n\n${quoted}`);
    expect((await json(`${custodian} paper`)).changed).to.equal(true);
    await json("custodian create --name bert --out bert --passphrase-out bert.paper");
    const created = await json(`${cluster} --storage 100G --port 4333`);
    expect(created.changed).to.equal(true);
    code = created.code.replaceAll(" ", "");
  });
  after(() => rmSync(dir, { recursive: true }));

  it("allow an enrolment to be run again, and name the flags that then have no effect", async () => {
    for (const one of enrolments) expect((await json(one)).changed).to.equal(false);
    expect((await thsm(`${enrolments[2]} --recovery-out late`)).text).to.include("no effect");
    await json("enroll server s2 --out s2 --host a.example");
    expect((await json("enroll server s2 --out s2 --host b.example")).changed).to.equal(true);
  });

  it("allow the creation of a cluster to be run again only with the same values", async () => {
    const again = await json(`${cluster} --port 4333 --storage 100GiB`);
    expect([again.changed, again.code.replaceAll(" ", "")]).to.deep.equal([false, code]);
    await expectFailure(`${cluster} --storage 100G`, "other lines or flags");
  });

  it("refuse a cluster without custodians, an archiving auditor or a spare node", async () => {
    await expectFailure(`${bare} --out x --allow-no-spare`, "add --custodians");
    await expectFailure(`${cluster} --out x --archiving ,`, "archiving auditor");
    await expectFailure(`${bare} --out x ${custodians}`, "--allow-no-spare");
    const third = (await json("enroll node n3 --out n3")).line;
    await expectFailure(`${bare} ${third} --out x ${custodians}`, "--allow-no-spare");
    const four = `${bare} ${third} ${(await json("enroll node n4 --out n4")).line} ${custodians}`;
    expect(existsSync(at("x"))).to.equal(false);
    expect(await json(`${four} --out four`)).to.include({ whenFull: "refuse" });
  });

  it("show the confirmation code with join --dry-run, and report no change when join or agent set is repeated", async () => {
    for (const host of ["n1", "c1", "s1"]) {
      const line = `join cluster/cluster.bundle --dir ${host} --no-services --state ${host}-state`;
      expect((await json(`${line} --dry-run`)).code.replaceAll(" ", "")).to.equal(code);
      expect(existsSync(at(`${host}/cluster.toml`))).to.equal(false);
      for (const changed of [true, false])
        expect((await json(`${line} --code ${code}`)).changed, host).to.equal(changed);
      if (host !== "c1") continue;
      rmSync(at("c1/pkcs11.conf"));
      expect((await json(line)).changed).to.equal(true);
    }
    for (const changed of [true, false]) {
      const { stdout } = await thsm("--json --config s1/agent.toml agent set --retention 9d");
      expect(JSON.parse(stdout.toString())).to.include({ changed });
    }
  });

  it("allow the creation of a custodian to be run again, unless the passphrase file is missing or holds another secret", async () => {
    const before = readFileSync(at("anna/anna.custodian.key"), "utf8");
    expect((await json(`${custodian} paper`)).changed).to.equal(false);
    await expectFailure(`${custodian} gone`, "cannot be written again");
    await expectFailure(`${custodian} pin`, "ERR_CONFLICT");
    expect(readFileSync(at("anna/anna.custodian.key"), "utf8")).to.equal(before);
  });

  it("refuse too little storage, a reserved port, and a malformed URL, address or host name", async () => {
    await expectFailure(`${cluster} --out x --storage 100`, "storage must not be less");
    await expectFailure(`${cluster} --out x --port 8222`, "choose another --port");
    await expectFailure(`${cluster} --out x --server tls://a:b`, "is not a URL");
    for (const address of ["97480", "10.0.0.300:9748"])
      await expectFailure(`${cluster} --out x --metrics ${address}`, "expected a port", 1);
    for (const host of ["127.0.0.1:4222", "192.168.1.300"])
      for (const out of ["s1", "x"])
        await expectFailure(`enroll server s1 --out ${out} --host ${host}`, "is not a host name");
    expect(existsSync(at("x"))).to.equal(false);
  });

  it("warn of an implausible value", async () => {
    writeFileSync(at("long"), "ü".repeat(16), { mode: 0o600 });
    for (const [line, warning] of Object.entries({
      [`${cluster} --out y --server tls://127.0.0.9`]: "no NATS server has enrolled",
      "enroll server s3 --out s3 --host 0.0.0.0": "cannot reach this server",
      "enroll client c2 --out c2 --pin-source long": "longer than 31 bytes",
    })) {
      const { code: exitCode, text } = await thsm(line);
      expect(text).to.match(new RegExp(`^warning: .*${warning}`, "m"));
      expect(exitCode, text).to.equal(0);
    }
  });

  it("leave no keys in a node's data directory if its enrolment fails", async () => {
    // The public file's name is too long only in this directory.
    const deep = at(Array.from({ length: 40 }, () => "d".repeat(100)).join("/"));
    const out = `${deep}/${"e".repeat(4090 - deep.length)}`;
    expect((await thsm(`enroll node n9 --out ${out} --state n9-state`)).code).to.not.equal(0);
    expect(readdirSync(at("n9-state"))).to.deep.equal([]);
  });

  it("never overwrite a secret file with their output", async () => {
    writeFileSync(at("share"), "THSMKS\0\u0001");
    const secrets = ["n1/identity.json", "c1/identity.json", "n1/login.nk", "n1/key.pem", "share"];
    writeFileSync(at("secret"), Buffer.alloc(32, 0xab));
    writeFileSync(at("sealed"), '{"version":1,"salt":"AA","sealed":"AA","recovery":"AA"}');
    for (const file of [...secrets, "secret", "sealed", "anna/anna.custodian.key", "paper"])
      await expectFailure(`custodian approve request --key k --out ${file}`, "ERR_CONFLICT");
    await expectFailure("--config none sign --key k -o paper mail", "holds a passphrase");
    await expectFailure(
      "--config none sign --key k -o ./mail mail",
      "holds an input of this command",
    );
    expect((await thsm("--config none sign --key k -o mail pin")).text).not.to.include("mail");
  });

  it("report a missing key argument for key destroy --wait 10, instead of taking 10 as the key", async () => {
    const { code: exitCode, text } = await thsm("--config none key destroy --wait 10");
    expect([exitCode, text]).to.match(/^1,.*missing required argument 'key'/);
  });

  it("end with one line and exit code 2 if the result cannot be written", async () => {
    const show = (rest: string): Promise<Outcome> =>
      run(
        "bash",
        [
          "-c",
          rest,
          "-",
          process.execPath,
          ...programOf("thsm"),
          ...enrolments[0]!.split(" "),
          "--json",
        ],
        { cwd: dir },
      );
    const full = await show('"$@" >/dev/full');
    expect(full.text).to.match(/^thsm: cannot use standard output: .*ENOSPC.*\n$/);
    expect(full.code).to.equal(2);
    const closed = await show('exec 3> >(:); wait $!; "$@" >&3');
    expect([closed.code, closed.text]).to.deep.equal([2, ""]);
  });
});
