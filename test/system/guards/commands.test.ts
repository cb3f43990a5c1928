/** @module The commands of docs/keys/guards.md, with keys and signatures from ssh-keygen. */
import { generateKeyPairSync } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { expect } from "chai";
import {
  readStatementFiles,
  writeStatement,
  type StatementFile,
} from "../../../src/admin/ceremony/directory.js";
import { grouped } from "../../../src/admin/ceremony/views/format.js";
import type { HsmClient, KeyInfo } from "../../../src/client/index.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { rrset } from "../../keys/limited-requests.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { auditAndClose } from "../../support/final-audit.js";
import { approveAll, configOf } from "../../support/new-nodes.js";
import { ceremonyFor, currentKey, decideGuard, shownGuard, signRrset } from "./guarded-key.js";
import { runThsm } from "../../support/commands.js";

const nodes = ["n1", "n2", "n3"];
const custodians = "--custodians c/eve.custodian.toml c/fay.custodian.toml";

describe("the thsm commands that manage a KSK's guard", function () {
  this.timeout(600_000);
  const step = procedure();
  const approving = new AbortController();
  let cluster: TestCluster;
  let client: HsmClient;
  let key: KeyInfo;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
    });
    client = await cluster.client();
    for (const [name, type] of Object.entries({ ann: "ed25519", ben: "ecdsa", cleo: "ed25519" }))
      await succeed("ssh-keygen", ["-t", type, "-N", "", "-C", name, "-f", cluster.path(name)]);
    await Promise.all(
      ["eve", "fay", "gus"].map((name) =>
        thsm(0, `custodian create --name ${name} --out c --passphrase-out ${name}.code`),
      ),
    );
    // A script that approves every redeal must not approve a guard.
    void approveAll(cluster, nodes, approving.signal);
  });
  after(async () => {
    approving.abort();
    await client.close();
    await auditAndClose(cluster);
  });

  async function thsm(
    code: number,
    words: string,
    onScreen: (text: string) => void = () => {},
  ): Promise<string> {
    const env = { ...cluster.env, XDG_STATE_HOME: cluster.root };
    const outcome = await runThsm(words.split(" "), {
      env,
      cwd: cluster.root,
      onScreen,
    });
    expect(outcome.code, outcome.text).to.equal(code);
    return outcome.text;
  }
  const onNode = (node: string, words: string): string =>
    `--config ${configOf(cluster, node)} node ${words}`;
  const list = (...names: string[]): void =>
    writeFileSync(
      cluster.path("approvers.txt"),
      names.map((name) => readFileSync(cluster.path(`${name}.pub`), "utf8")).join(""),
    );

  async function approve(dir: string, ...names: string[]): Promise<StatementFile> {
    const [one = expect.fail("no statement"), ...more] = await readStatementFiles(
      cluster.path(dir),
    );
    expect(more).to.deep.equal([]);
    for (const name of names) {
      const { stdout } = await succeed(
        "ssh-keygen",
        ["-Y", "sign", "-n", "thsm-approve", "-f", cluster.path(name)],
        { input: one.text },
      );
      writeFileSync(cluster.path(dir, `${name}.sig`), stdout);
    }
    return one;
  }

  async function signs(dir: string): Promise<void> {
    const { text, data } = ceremonyFor(await currentKey(client, key));
    await writeStatement(cluster.path(dir), text);
    await approve(dir, "ann", "ben");
    expect(await thsm(0, `ceremony submit ${dir}`)).to.include("is in force");
    await signRrset(client, key, data);
  }

  /** Returns the requester's screen. */
  async function restore(exchange: string, words: string): Promise<string> {
    let screen = "";
    const running = thsm(
      0,
      `backup restore --all --exchange ${exchange} ${words}`,
      (text) => (screen += text),
    );
    const answer = async (name: string): Promise<void> => {
      const [, file, fingerprint = ""] = await eventually(
        "the request",
        () => /custodians: (\S+)\n +fingerprint (.*)\n/.exec(screen) ?? undefined,
        120_000,
      );
      const flags = `--key c/${name}.custodian.key --passphrase-source ${name}.code --fingerprint ${fingerprint.replaceAll(" ", "")}`;
      expect(await thsm(0, `custodian approve ${flags} ${file}`)).to.include("LOCKED");
    };
    return (await Promise.all([running, answer("eve"), answer("fay")]))[0];
  }

  /** What a shell makes of DIRECTORY/*, which includes the key's state file. */
  function filesIn(directory: string): string {
    return readdirSync(cluster.path(directory))
      .map((name) => `${directory}/${name}`)
      .join(" ");
  }

  async function expectLocked(): Promise<void> {
    await eventually("the lock", async () => (await currentKey(client, key)).isLocked);
    expect(
      (await failure(signRrset(client, key, rrset(8)), "ERR_REFUSED_BY_POLICY")).message,
    ).to.include("locked");
  }

  const first = "ceremony guard ksk --zone Example.com --approvers approvers.txt --quorum 2";

  step(
    "refuse to guard an imported RSA key without a backup, and can be repeated in one directory only with the same terms",
    async () => {
      const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 1024 });
      const content = Buffer.from(privateKey.export({ type: "pkcs8", format: "pem" }));
      ({ key } = await client.importKey({
        token: "dns",
        label: "ksk",
        file: "ksk.pem",
        content,
        allowShort: true,
      }));
      list("ann", "ben", "cleo");
      expect(await thsm(2, `${first} --dir g1`)).to.include("--dealer --custodians");
      await thsm(0, `key redeal ksk --dealer ${custodians} --backup old`);
      expect(await thsm(0, `${first} --max-validity 2d --dir g1`))
        .to.match(/CSK/)
        .and.include("each of ann, ben, cleo");
      await thsm(0, `${first} --max-validity 2d --dir g1`);
      expect(await thsm(2, `${first} --dir g1`)).to.include("ERR_CONFLICT");
    },
  );

  step(
    "set a key's first guard after each node administrator has typed the guard's id",
    async () => {
      const { id, text } = await approve("g1", "ann", "ben");
      expect(await thsm(2, "ceremony submit g1")).to.include("ask cleo");
      await thsm(0, "ceremony approve g1 --key cleo --yes");
      expect(await thsm(3, "ceremony submit g1 --wait 0")).to.include("not in force yet");
      await shownGuard(cluster, "n1", text);
      const shown = await thsm(0, onNode("n1", "approve"));
      expect(shown).to.include("a first guard").and.not.include(id.slice(0, 8));
      await thsm(0, onNode("n1", /node (reject \w+)/.exec(shown)?.[1] ?? ""));
      expect(
        await thsm(2, onNode("n1", `approve --kind redeal --code ${id} --confirm`)),
      ).to.include("nothing was approved");
      const command = `"${process.execPath}" "${thsmProgram}" ${onNode("n1", "approve")}`;
      const type = async (answer: string): Promise<string> =>
        (await run("script", ["-qec", command, "/dev/null"], { input: `${answer}\n` })).text;
      expect(await type(id.slice(0, 47))).to.include("nothing was approved");
      await Promise.all([
        type(grouped(id.slice(0, 48)).toUpperCase()).then((screen) =>
          expect(screen).to.not.include("nothing was approved"),
        ),
        thsm(0, onNode("n2", `approve --kind guard --code ${id} --confirm`)),
      ]);
      await eventually("the guard", async () => (await currentKey(client, key)).guard);
      expect(await thsm(3, "ceremony submit g1 --wait 0")).to.match(
        /not yet stored by .*n3.* Start or retire/,
      );
      await Promise.all([thsm(0, "ceremony submit g1"), decideGuard(cluster, ["n3"], text)]);
      expect(await currentKey(client, key)).to.include({ epoch: 2, isUndestroyable: true });
      expect(await thsm(0, "key list")).to.include("guarded for example.com. by 2 of 3");
      expect(await thsm(0, "key show ksk")).to.match(/approver +ben SHA256:/);
      await signs("q1");
    },
  );

  step("fetch and veto a pending guard", async () => {
    await thsm(0, "ceremony guard ksk --quorum 1 --dir weak");
    await approve("weak", "ann", "ben");
    await thsm(3, "ceremony submit weak --wait 0");
    const [, id] = /^(\w+) .* pending/m.exec(await thsm(0, "ceremony list")) ?? [];
    await thsm(0, `ceremony fetch ${id} --dir v`);
    await thsm(0, "ceremony veto v --key cleo --yes");
    writeFileSync(cluster.path("v/veto-reason.txt"), "Nobody ordered this guard.");
    expect(await thsm(2, "ceremony submit v"))
      .to.match(/veto against guard \w+ is complete/)
      .and.include("veto-reason.txt has no readable veto");
    rmSync(cluster.path("v/veto-reason.txt"));
    expect(await thsm(0, "ceremony submit v")).to.match(/veto against guard \w+ is complete/);
    expect(await thsm(2, "ceremony submit weak")).to.include("vetoed by cleo");
  });

  step("replace the guard, and keep the terms that the command line does not specify", async () => {
    list("ann", "ben");
    await thsm(0, "ceremony guard ksk --approvers approvers.txt --delay 0 --dir g2");
    const { text, statement } = await approve("g2", "ann", "ben");
    expect(statement).to.include({
      quorum: 2,
      maxValidity: 172_800,
      delay: 0,
      authority: "approvers",
    });
    await Promise.all([thsm(0, "ceremony submit g2"), decideGuard(cluster, nodes, text)]);
    expect(await thsm(2, "ceremony submit q1")).to.include("outdated");
  });

  step(
    "move the guarded key to other nodes and add custodians, but never through a dealer",
    async () => {
      expect(await thsm(2, "key redeal ksk --dealer")).to.include("leave out --dealer");
      expect(await thsm(2, "key redeal ksk --nodes n1,n2 --dir m1")).to.include(
        "thsm ceremony submit m1",
      );
      await approve("m1", "ann", "ben");
      expect(await thsm(0, "ceremony submit m1")).to.include("fingerprint for the administrators");
      expect((await currentKey(client, key)).parties).to.deep.equal(["n1", "n2"]);
      const backUp = `key redeal ksk ${custodians} c/gus.custodian.toml --backup new --dir m2`;
      await thsm(2, backUp);
      await approve("m2", "ann", "ben");
      expect(await thsm(3, "ceremony submit m2")).to.include("new custodians");
      await thsm(0, backUp);
      await thsm(0, "ceremony submit m2");
      await signs("q2");
    },
  );

  step(
    "restore a guarded key as a locked key, which stays locked after a redeal, and signs once it has a new guard",
    async () => {
      expect(await restore("x1", "old"))
        .to.include("is locked")
        .and.include("thsm node erase");
      await expectLocked();
      await thsm(0, "key redeal ksk --threshold 3");
      await expectLocked();
      await thsm(0, "ceremony guard ksk --dir g3");
      const { text } = await approve("g3", "ann", "ben");
      await Promise.all([thsm(0, "ceremony submit g3"), decideGuard(cluster, nodes, text)]);
      await signs("q3");
    },
  );

  step("move the guarded key to fewer nodes than its present threshold", async () => {
    await thsm(2, "key redeal ksk --nodes n1,n2 --threshold 2 --dir m3");
    await approve("m3", "ann", "ben");
    await thsm(0, "ceremony submit m3");
    expect(await currentKey(client, key)).to.deep.include({ parties: ["n1", "n2"], threshold: 2 });
    await signs("q4");
  });

  step(
    "leave a record of all changes to the guarded key, which thsm status and the audit show",
    async () => {
      const last = (await client.statements("dns")).at(-1)?.text ?? "";
      await client.reportSkr(last, new Date("2100-01-01"));
      const { text } = await cluster.thsm("status", "--metrics", cluster.path("status.prom"));
      expect(text)
        .to.match(/guard of key ksk .*2 of ann, ben; complete/)
        .and.include("WARNING zone example.com. has signed key sets only until");
      expect(readFileSync(cluster.path("status.prom"), "utf8")).to.match(
        /approvals_end_timestamp_seconds\{zone="example.com."\} \d/,
      );
      const history = await thsm(0, `audit key ${key.keyId} --guards --jobs 1`);
      expect(history).to.match(/First guard.*VETOED by +cleo.*Operation: restore.*First guard/s);
      const [, id] = /^Ceremony (\w+)/m.exec(history) ?? [];
      const screen = await thsm(0, `ceremony audit ${id} --out transcript --jobs 1`);
      expect(screen).to.match(/signed +1 RRSIG/);
      const commands = screen.match(/^ssh-keygen .*/gm) ?? [];
      expect(commands).to.have.length(2);
      await succeed("sh", ["-ec", commands.join("\n")], { cwd: cluster.path("transcript") });
    },
  );

  step(
    "lock a key that is restored as a new key from a backup made before the guard was set",
    async () => {
      await client.destroyKey(key.keyId);
      await restore("x2", `--as-new ${filesIn("old")}`);
      key = await eventually("the new key", async () => (await client.keys("dns"))[0]);
      await expectLocked();
    },
  );

  step(
    "lock a key that is restored with --as-new --locked, and the key's guard then records that the key was created unguarded",
    async () => {
      await thsm(0, `key generate --label plain --algorithm ed25519 ${custodians} --backup plain`);
      await thsm(0, "key destroy plain");
      expect(
        await thsm(2, "backup restore --all --exchange x3 --as-new --locked plain"),
      ).to.include("not a directory");
      await restore("x3", `--as-new --locked ${filesIn("plain")}`);
      await thsm(0, `${first.replace("ksk", "plain")} --dir g4`);
      expect((await approve("g4")).statement).to.include({ born: "open" });
    },
  );
});
