/** @module `thsm ceremony approve` with the real ssh-keygen, and the statement directory. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { formatStatement, statementId } from "../../../src/keys/ceremony/statement-text.js";
import type { SignStatement } from "../../../src/keys/ceremony/statement.js";
import {
  readDirectory,
  readStatements,
  writeStatement,
} from "../../../src/admin/ceremony/directory.js";
import { grouped } from "../../../src/admin/ceremony/views/format.js";
import { keyTagOf } from "../../../src/dns/dnskey.js";
import { compile } from "../../support/compile.js";
import { failure } from "../../support/errors.js";
import { run, succeed, type Outcome } from "../../support/run.js";
import { savedVariants } from "../../support/saved-variants.js";
import { sshSignerOf } from "../../support/ssh-signer.js";
import { until } from "../../support/until.js";
import { exampleGuard, exampleKey, examplePlan, planted, statementOf } from "./examples.js";
import { runThsm } from "../../support/commands.js";

const thsmProgram = fileURLToPath(new URL("../../../programs/thsm.js", import.meta.url));

describe("thsm ceremony approve", function () {
  this.timeout(180_000);
  let cwd: string;
  let env: NodeJS.ProcessEnv;
  let quarter: SignStatement;
  let file: string;
  const thsm = (line: string): Promise<Outcome> =>
    runThsm(["ceremony", ...line.split(" ")], { cwd, env });
  const counts = async (dir = "q"): Promise<string[]> =>
    (await readStatements(join(cwd, dir)))
      .map(({ approvals, vetoes }) => `${approvals.length} for, ${vetoes.length} against`)
      .toSorted();

  async function keygen(name: string, type = "ed25519", ...more: string[]): Promise<string> {
    await succeed("ssh-keygen", ["-t", type, "-N", "", "-C", "", "-f", name, ...more], {
      cwd,
      env,
    });
    return (await readFile(join(cwd, `${name}.pub`), "utf8")).trim();
  }

  /** Types each answer when its prompt is on the screen. */
  async function onTerminal(line: string, dialogue: [RegExp, string][]): Promise<string> {
    const child = spawn(
      "script",
      ["-qec", `"${process.execPath}" "${thsmProgram}" ceremony ${line}`, "/dev/null"],
      { cwd, env, timeout: 150_000 },
    );
    const closed = once(child, "close");
    let screen = "";
    child.stdout.on("data", (chunk: Buffer) => (screen += chunk.toString("utf8")));
    for (const [prompt, answer] of dialogue) {
      await until(`the prompt ${prompt}`, () => prompt.test(screen));
      child.stdin.write(prompt.exec(screen)?.[0].replace(prompt, answer));
    }
    return `exit code ${(await closed)[0]}\n${screen}`;
  }

  beforeEach(async () => {
    cwd = await mkdtemp(join(tmpdir(), "thsm-approver-"));
    env = { PATH: process.env["PATH"], HOME: cwd };
    quarter = statementOf(await examplePlan());
    file = await writeStatement(join(cwd, "q"), formatStatement(quarter));
  });
  afterEach(() => rm(cwd, { recursive: true }));

  it("writes one approval file for all statements in a copied directory, and the file stays valid when mail re-encodes or quotes it", async () => {
    await keygen("alice", "ecdsa");
    await writeStatement(join(cwd, "q"), formatStatement({ ...quarter, nonce: "4".repeat(32) }));
    await cp(join(cwd, "q"), join(cwd, "copy"), { recursive: true });
    await writeFile(
      file.replace("/q/", "/copy/"),
      savedVariants(formatStatement(quarter))["UTF-16LE"] ?? "",
    );
    const result = JSON.parse(
      (await thsm("approve copy --key alice --yes --json")).stdout.toString(),
    ) as { file: string };
    const text = await readFile(join(cwd, result.file), "utf8");
    for (const mail of [
      ...Object.values(savedVariants(text)),
      `Alice wrote:\n${text.replaceAll(/^/gm, "> ")}`,
      text + text,
    ]) {
      await writeFile(join(cwd, "q", "from alice (1).SIG.txt"), mail);
      expect(await counts()).to.deep.equal(["1 for, 0 against", "1 for, 0 against"]);
    }
  });

  it("finds a veto in a file of any name, even without the signature's BEGIN and END lines", async () => {
    const veto = sshSignerOf("bob").sign(formatStatement(quarter), "thsm-veto");
    for (const [name, text] of Object.entries({
      "veto.txt": veto,
      "statement-refused.txt": veto,
      "Re: quarter.eml": veto.replaceAll(/^/gm, "> "),
      "mail.eml": `Content-Transfer-Encoding: base64\r\nContent-Disposition: attachment\r\n\r\n${btoa(veto).replaceAll(/.{76}/g, "$&\r\n")}\r\n--end--`,
      "utf16.eml": `Content-Transfer-Encoding: base64\n\n${Buffer.from(`\uFEFF${veto}`, "utf16le").toString("base64")}`,
      ".hidden": veto.replaceAll("-----", "—"),
      bob: veto.replaceAll(/^-.*/gm, ""),
    })) {
      await writeFile(join(cwd, "q", name), text);
      expect(await counts(), name).to.deep.equal(["0 for, 1 against"]);
      await rm(join(cwd, "q", name));
    }
  });

  it("finds a veto beside a damaged statement", async () => {
    const statement = formatStatement(quarter);
    await writeFile(join(cwd, "q", "bob.sig"), sshSignerOf("bob").sign(statement, "thsm-veto"));
    await writeFile(join(cwd, "q", "statement-copy.txt"), statement.slice(0, 40));
    const { statements, doubts } = await readDirectory(join(cwd, "q"));
    expect(statements.map(({ vetoes }) => vetoes.length)).to.deep.equal([1]);
    expect(doubts.join()).to.include("statement-copy.txt");
  });

  it("refuses a directory with a file that looks like a veto but is not a valid veto", async () => {
    const [bob, statement] = [sshSignerOf("bob"), formatStatement(quarter)];
    const cut = bob.sign(statement, "thsm-veto").slice(0, 200);
    for (const [name, text] of Object.entries({
      "cut.txt": cut,
      "statement-cut.txt": cut,
      "thread.txt": bob.sign(statement) + cut,
      "other.sig": bob.sign("another statement", "thsm-veto"),
      "misspelt.sig": bob.sign(statement, "veto"),
      "empty.sig": "",
      "veto-q1.ksr.sig": "",
      "Bob's veto.zip": "PK",
      "veto.sig": bob.sign(statement),
    })) {
      await writeFile(join(cwd, "q", name), text);
      expect((await failure(counts(), "ERR_INVALID_ARGUMENT")).message).to.include(name);
      await rm(join(cwd, "q", name));
    }
  });

  it("does not mistake a KSR's own signature, or the zone veto.example, for a veto", async () => {
    await writeFile(join(cwd, "q", "q1.ksr.sig"), sshSignerOf("bob").sign("a KSR", "file"));
    await writeFile(join(cwd, "q", "veto.example.skr"), "");
    expect(await counts()).to.deep.equal(["0 for, 0 against"]);
  });

  it("delivers no approvals with ceremony submit --veto", async () => {
    await writeFile(join(cwd, "q", "bob.sig"), sshSignerOf("bob").sign(formatStatement(quarter)));
    const { code, text } = await runThsm(["ceremony", "submit", "q", "--veto"], { cwd, env });
    expect(text).to.include("q has no veto");
    expect(code).not.to.equal(0);
  });

  it("prints an approved guard's id, recognises its KSK in later statements, and warns of an SSH key that the guard does not list", async () => {
    const approvers = await Promise.all(
      ["alice", "bob"].map(async (name) => ({ name, key: await keygen(name) })),
    );
    const guard = formatStatement(exampleGuard(approvers));
    await writeStatement(join(cwd, "g"), guard);
    const [, fingerprint = "?"] = (await succeed("ssh-keygen", ["-lf", "bob"], { cwd })).text.split(
      " ",
    );
    expect((await thsm("approve g --key alice --yes")).text)
      .to.include(guard)
      .and.include(grouped(statementId(guard)))
      .and.include(fingerprint)
      .and.include("g/approval-alice-");
    await writeFile(file, formatStatement({ ...quarter, guard: statementId(guard) }));
    await keygen("other");
    expect((await thsm("approve q --key other --yes")).text)
      .to.include("CHECK 2 keys NEW to you")
      .and.include("is not that of alice, bob");
  });

  it("vetoes only the statement that --statement selects, and removes it from the approver's record of approved statements", async () => {
    await keygen("alice");
    await writeStatement(join(cwd, "q"), formatStatement({ ...quarter, nonce: "4".repeat(32) }));
    await thsm("approve q --key alice --yes");
    await thsm(
      `veto q --key alice --yes --statement ${statementId(formatStatement(quarter)).slice(0, 8)}`,
    );
    expect(await counts()).to.deep.equal(["1 for, 0 against", "1 for, 1 against"]);
    expect(await readdir(join(cwd, ".local/state/thsm/approved"))).to.have.length(1);
  });

  it("signs nothing without the approver's confirmation, or if the statement has a DNSKEY that nobody announced", async () => {
    await keygen("alice");
    const extra = exampleKey("extra");
    await writeFile(file, formatStatement(planted(quarter, extra, (i) => i === 4)));
    await writeFile(
      join(cwd, "digests"),
      quarter.dnskeys.map(({ digest }) => `${grouped(digest).toUpperCase()}\r\n`),
    );
    expect((await thsm("approve q --key alice")).text)
      .to.include("EXTRA")
      .and.include("ERR_ABORTED");
    expect((await thsm("approve q --key alice --yes --expect digests")).text).to.include(
      `lacks the digest of ZSK ${keyTagOf(extra)}.`,
    );
    for (const answer of ["approve\n", "\u0004", "\u0003"]) {
      expect(await onTerminal("approve q --key alice", [[/Type "approve despite/, answer]]))
        .to.include("exit code 2\n")
        .and.include("ERR_ABORTED");
    }
    expect(await counts()).to.deep.equal(["0 for, 0 against"]);
  });

  it("does not approve a guard in the same run as a ceremony's signing statements", async () => {
    const guard = exampleGuard([{ name: "alice", key: await keygen("alice") }]);
    await writeStatement(join(cwd, "q"), formatStatement({ ...guard, quorum: 1 }));
    expect((await thsm("approve q --key alice --yes")).text).to.include("has a change of guard");
    expect(await readdir(join(cwd, "q"))).to.have.length(2);
  });

  it("recognises a statement that it approved before, and still checks the ZSKs against the expected digests", async () => {
    await keygen("alice");
    await thsm("approve q --key alice --yes");
    const next = await writeStatement(
      join(cwd, "q"),
      formatStatement({ ...quarter, nonce: "4".repeat(32) }),
    );
    expect((await thsm("approve q --key alice")).text).to.include("you approved it before");
    await writeFile(join(cwd, "digests"), "");
    expect((await thsm(`approve ${next} --key alice --yes --expect digests`)).text).to.include(
      "lacks the digest of ZSK 8172, ZSK 43697.",
    );
  });

  it("shows no text with control characters", async () => {
    await keygen("alice");
    await writeFile(file, formatStatement(quarter).replace("dnskey", "\u001b[8mdnskey"));
    expect((await thsm("approve q --key alice --yes")).text)
      .to.include("ERR_INVALID_ARGUMENT")
      .and.not.include("dnskey");
  });

  it("asks for a passphrase on the terminal, also on a desktop", async () => {
    await keygen("alice", "ed25519", "-N", "open sesame");
    Object.assign(env, { DISPLAY: "none", SSH_ASKPASS: "/nonexistent" });
    const screen = await onTerminal("approve q --key alice", [
      [/Type "(.*)" to/, "$1\n"],
      [/passphrase/, "open sesame\n"],
    ]);
    expect(screen).to.include("exit code 0").and.not.include("sesame");
    expect(await counts()).to.deep.equal(["1 for, 0 against"]);
  });

  it("signs with a key in ssh-agent, and ssh-keygen verifies the file", async () => {
    await writeFile(join(cwd, "signers"), `alice ${await keygen("alice")}\n`);
    env["SSH_AUTH_SOCK"] = join(cwd, "agent");
    const agent = spawn("ssh-agent", ["-D", "-a", join(cwd, "agent")], { stdio: "ignore" });
    try {
      await until(
        "the agent has the key",
        async () => (await run("ssh-add", ["alice"], { cwd, env })).code === 0,
      );
      await rm(join(cwd, "alice"));
      await thsm(`approve ${file} --key alice.pub --yes`);
    } finally {
      agent.kill("SIGKILL");
    }
    await succeed(
      "sh",
      ["-c", "cat q/*.txt | ssh-keygen -Y verify -f signers -I alice -n thsm-approve -s q/*.sig"],
      { cwd },
    );
  });

  it("signs with a FIDO2 token, but not with keys that nodes refuse", async () => {
    env["SSH_SK_PROVIDER"] = join(cwd, "token.so");
    // OpenSSH has already loaded libcrypto, to which an unpacked libssl-dev could not link.
    await compile("test/keys/ceremony/fido2-token.c", join(cwd, "token.so"), ["-shared", "-fPIC"]);
    await keygen("untouched", "ed25519-sk", "-O", "no-touch-required");
    expect((await thsm("approve q --key untouched --yes")).text).to.include("was not touched");
    await keygen("rsa", "rsa");
    expect((await thsm("approve q --key rsa --yes")).text).to.include("is not of type");
    expect(await readdir(join(cwd, "q"))).to.have.length(1);
    await keygen("alice", "ed25519-sk");
    await thsm("approve q --key alice --yes");
    expect(await counts()).to.deep.equal(["1 for, 0 against"]);
  });
});
