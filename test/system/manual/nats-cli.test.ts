/**
 * @module The `nats` command line as auditor, operator and archive reader: what nats/README.md lists works,
 * everything that writes is refused. Registers where the program is; `bin/setup --with-nats-cli` builds it.
 */
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { run, type Outcome } from "../../support/run.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { until } from "../../support/until.js";
import { needs, installed } from "../../support/needs.js";
import { findProgram } from "../../../src/base/process/find-program.js";

const nats = findProgram("nats") ?? "nats";
const docs = (file: string): string =>
  readFileSync(new URL(`../../../../${file}`, import.meta.url), "utf8");

/** "$ nats …" lines of the section; a word in quotes is one argument. */
const documented = (docs("nats/README.md").split("\n## With the nats command line\n")[1] ?? "")
  .split("\n```console\n")[1]
  ?.split("\n```\n")[0]
  ?.matchAll(/^\$ nats (.*)$/gm);
const commands = [...(documented ?? [])].map(([, line = ""]) =>
  (line.match(/'[^']*'|\S+/g) ?? []).map((word) => word.replaceAll("'", "")),
);

/** What would change something, or take messages from others. */
const writing = [
  ["pub", "thsm.v1.req.c1.s.r", "hello"],
  ["pub", "thsm.v1.share.n1.c1.s.r", "hello"],
  ["stream", "purge", "THSM_REQ", "-f"],
  ["stream", "rm", "THSM_REQ", "-f"],
  ["stream", "rmm", "THSM_REQ", "1", "-f"],
  ["stream", "edit", "THSM_REQ", "--max-msgs", "5", "-f"],
  ["stream", "add", "OTHER", "--subjects", "other", "--defaults"],
  ["consumer", "add", "THSM_REQ", "mine", "--pull", "--defaults"],
  ["consumer", "edit", "THSM_DEAL", "node-n1", "--max-pending", "1", "-f"],
  ["consumer", "rm", "THSM_REQ", "nodes", "-f"],
  ["consumer", "next", "THSM_DEAL", "node-n1"],
];
const mirror = /```json\n(\{.*?\})\n```/s.exec(docs("nats/README.md"))?.[1] ?? "";

needs(installed("nats")).describe("the nats command-line tool", () => {
  let cluster: TestCluster;

  before(async function () {
    this.timeout(300_000);
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
    const key = await cluster.makeKey("demo", 1024);
    writeFileSync(cluster.path("file"), "hello");
    const out = cluster.path("file.sig");
    const signed = await cluster.thsm("sign", "--key", key.keyId, "-o", out, cluster.path("file"));
    expect(signed.code, signed.text).to.equal(0);
  });

  after(async function () {
    this.timeout(60_000);
    await cluster.close();
  });

  /** A refused request gets no reply, so it waits for its whole timeout. A permitted one must never meet it. */
  const timeouts = { permitted: "2m", refused: "5s" };
  type Expected = keyof typeof timeouts;
  const archive = "nats-archive-context.json";

  function environment(folder: string, file = "nats-context.json"): NodeJS.ProcessEnv {
    const { NATS_URL: _url, NATS_NKEY: _nkey, ...rest } = cluster.env;
    // Its settings and histories are not the user's.
    return { ...rest, HOME: cluster.root, NATS_CONTEXT: join(cluster.dir, folder, file) };
  }
  const call = (env: NodeJS.ProcessEnv, expected: Expected, words: string[]): Promise<Outcome> =>
    run(nats, ["--timeout", timeouts[expected], ...words], { env });

  it("can run every documented read command with an auditor's login", async () => {
    expect(commands.length).to.be.greaterThan(8);
    const env = environment("auditor");
    await Promise.all(
      commands.map(async (words) => {
        const { code, text } = await call(env, "permitted", words);
        expect(code, `nats ${words.join(" ")}: ${text}`).to.equal(0);
        // nats/README.md mentions this one refusal.
        expect(text.replace(/^.*"\$SYS\.REQ\.USER\.INFO"$/m, "")).to.not.include("ermissions");
        expect(text.length).to.be.greaterThan(20);
      }),
    );
    const { text } = await call(env, "permitted", ["stream", "get", "THSM_REQ", "1"]);
    expect(text)
      .to.match(/Thsm-Sig: ed25519 [0-9a-f]{16} /)
      .and.include('{"version":1,"kind":"test"');
  }).timeout(240_000);

  it("can read the streams' state, but no messages, with an operator's login", async () => {
    const env = environment("operator");
    await Promise.all(
      commands.map(async (words) => {
        const isMessage = words[1] === "get" || words[0] === "sub";
        const { code, text } = await call(env, isMessage ? "refused" : "permitted", words);
        expect(code === 0, `nats ${words.join(" ")}: ${text}`).to.equal(!isMessage);
        if (isMessage) expect(text).to.match(/permissions violation/i);
      }),
    );
    // Each of at most five nodes sends up to two other messages on this subject before a heartbeat.
    const beats = await call(env, "permitted", ["sub", "thsm.v1.beat.*", "--count", "11"]);
    expect(beats.text).to.include("activeKeys");
  }).timeout(240_000);

  it("cannot write anything with an auditor's or an operator's login", async () => {
    const state = async (): Promise<string> => {
      const words = ["stream", "state", "THSM_REQ", "--json"];
      const { stdout } = await call(environment("auditor"), "permitted", words);
      // Since 2.10, the answer has the server's time.
      return stdout.toString("utf8").replace(/"ts": .*/, "");
    };
    const before = await state();
    await Promise.all(
      ["auditor", "operator"].flatMap((folder) =>
        writing.map(async (words) => {
          const { code, text } = await call(environment(folder), "refused", words);
          expect(code, `${folder}: nats ${words.join(" ")}: ${text}`).to.not.equal(0);
          expect(text).to.match(/permissions violation|timeout|deadline exceeded/i);
        }),
      ),
    );
    expect(await state()).to.equal(before);
  }).timeout(300_000);

  it("can page through a stream's mirror in the NATS account AUDIT, but not through the original stream", async () => {
    writeFileSync(cluster.path("mirror.json"), mirror);
    const archiver = environment("auditor", archive);
    const add = ["stream", "add", "THSM_REQ", "--config", cluster.path("mirror.json")];
    const added = await call(archiver, "permitted", add);
    expect(added.code, added.text).to.equal(0);
    await until("the mirror has a message", async () => {
      const { text } = await call(archiver, "permitted", ["stream", "state", "THSM_REQ", "-j"]);
      return /"messages": [1-9]/.test(text);
    });

    /** The command needs a terminal and prompts after the first page, so the test ends it. */
    async function expectView(env: NodeJS.ProcessEnv, expected: Expected, wanted: RegExp) {
      const line = `exec ${nats} --timeout ${timeouts[expected]} stream view THSM_REQ 1`;
      const child = cluster.adopt(spawn("script", ["-qec", line, "/dev/null"], { env }));
      let [text, isClosed] = ["", false];
      child.stdout.setEncoding("utf8").on("data", (more: string) => (text += more));
      child.on("close", () => (isClosed = true));
      await until(`the view shows ${wanted}`, () => isClosed || wanted.test(text));
      // The command ends when its terminal closes.
      child.kill("SIGKILL");
      expect(text).to.match(wanted);
    }
    await Promise.all([
      expectView(archiver, "permitted", /Thsm-Sig: ed25519/),
      expectView(environment("auditor"), "refused", /permissions violation/i),
    ]);
  }).timeout(300_000);
});
