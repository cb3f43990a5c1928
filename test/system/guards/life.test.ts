/** @module The commands of docs/keys/guards.md, with keys and signatures from ssh-keygen. A further guard then goes through refused statements, vetoes, recoveries, the loss of the NATS store, and a move. */
import { generateKeyPairSync } from "node:crypto";
import { readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import {
  readStatementFiles,
  writeStatement,
  type StatementFile,
} from "../../../src/admin/ceremony/directory.js";
import { grouped } from "../../../src/admin/ceremony/views/format.js";
import {
  IdentityLock,
  readClientConfig,
  connect,
  type HsmClient,
  type KeyInfo,
  type ApprovedStatement,
} from "../../../src/client/index.js";
import { formatStatement } from "../../../src/keys/ceremony/statement-text.js";
import { openBus } from "../../../src/client/bus.js";
import { Disputes } from "../../../src/client/changes/disputes.js";
import { dealJointly } from "../../../src/client/changes/joint.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { whyNotAutomatic } from "../../../src/keys/replacement.js";
import { silentLogger } from "../../../src/base/log.js";
import { createIdentity } from "../../../src/cli/enroll.js";
import { TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { rrset, requestFor } from "../../keys/limited-requests.js";
import { failure } from "../../support/errors.js";
import { eventually } from "../../support/eventually.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import {
  approveAll,
  configOf,
  addNodes,
  destroyNode,
  startServing,
} from "../../support/new-nodes.js";
import {
  ceremonyFor,
  currentKey,
  decideGuard,
  shownGuard,
  signRrset,
  ann,
  approved,
  ben,
  guardKey,
  holdCeremony,
  type Ceremony,
} from "./guarded-key.js";
import { Intruder, shareFiles } from "./intruder.js";
import { runThsm } from "../../support/commands.js";
import { sshSignerOf, type SshSigner } from "../../support/ssh-signer.js";
import { auditOf } from "../../support/history.js";
import { needs, slow } from "../../support/needs.js";

const nodes = ["n1", "n2", "n3"];
const custodians = "--custodians c/eve.custodian.toml c/fay.custodian.toml";
const dora = sshSignerOf("dora");

describe("a KSK's guard:", function () {
  this.timeout(600_000);
  const step = procedure();
  const [script, approving] = [new AbortController(), new AbortController()];
  let cluster: TestCluster;
  let client: HsmClient;
  let intruder: Intruder;
  let key: KeyInfo;
  let vetoed: Ceremony;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      daemon: false,
    });
    intruder = new Intruder(cluster);
    client = await cluster.client();
    for (const [name, type] of Object.entries({ ann: "ed25519", ben: "ecdsa", cleo: "ed25519" }))
      await succeed("ssh-keygen", ["-t", type, "-N", "", "-C", name, "-f", cluster.path(name)]);
    await Promise.all(
      ["eve", "fay", "gus"].map((name) =>
        thsm(0, `custodian create --name ${name} --out c --passphrase-out ${name}.code`),
      ),
    );
    // A script that approves every redeal must not approve a guard.
    void approveAll(cluster, nodes, script.signal);
  });
  after(async () => {
    script.abort();
    approving.abort();
    await client.close();
    await intruder.close();
    await cluster.close();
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
    "the commands refuse to guard an imported RSA key without a backup, and can be repeated in one directory only with the same terms",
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
    "the commands set a key's first guard after each node administrator has typed the guard's id",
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

  step("the commands fetch and veto a pending guard", async () => {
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

  step(
    "the commands replace the guard, and keep the terms that the command line does not specify",
    async () => {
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
    },
  );

  step(
    "the commands move the guarded key to other nodes and add custodians, but never through a dealer",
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

  step("the commands refresh the guarded key without approvals, and its guard stays", async () => {
    expect(await thsm(0, "key refresh ksk")).to.include("no older share is left");
    await failure(signRrset(client, key, rrset(8)), "ERR_REFUSED_BY_POLICY");
    await signs("refreshed");
  });

  step(
    "the commands restore a guarded key as a locked key, which stays locked after a redeal and a refresh, and signs once it has a new guard",
    async () => {
      expect(await restore("x1", "old"))
        .to.include("is locked")
        .and.include("thsm node erase");
      await expectLocked();
      await thsm(0, "key redeal ksk --threshold 3");
      await thsm(0, "key refresh ksk");
      await expectLocked();
      await thsm(0, "ceremony guard ksk --dir g3");
      const { text } = await approve("g3", "ann", "ben");
      await Promise.all([thsm(0, "ceremony submit g3"), decideGuard(cluster, nodes, text)]);
      await signs("q3");
    },
  );

  step("the commands move the guarded key to fewer nodes than its present threshold", async () => {
    await thsm(2, "key redeal ksk --nodes n1,n2 --threshold 2 --dir m3");
    await approve("m3", "ann", "ben");
    await thsm(0, "ceremony submit m3");
    expect(await currentKey(client, key)).to.deep.include({ parties: ["n1", "n2"], threshold: 2 });
    await signs("q4");
  });

  step(
    "the commands leave a record of all changes to the guarded key, which thsm status and the audit show",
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
    "the commands lock a key that is restored as a new key from a backup made before the guard was set",
    async () => {
      await client.destroyKey(key.keyId);
      await restore("x2", `--as-new ${filesIn("old")}`);
      key = await eventually("the new key", async () => (await client.keys("dns"))[0]);
      await expectLocked();
    },
  );

  step(
    "the commands lock a key that is restored with --as-new --locked, and the key's guard then records that the key was created unguarded",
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

  step("the commands leave a clean audit log", async () => {
    script.abort();
    const { code, text } = await cluster.thsm("audit", "verify");
    expect(code, text).to.equal(0);
  });

  const veto = ({ text }: { text: string }, by: SshSigner, waitMs = 60_000) =>
    client.vetoStatement({ text, veto: by.sign(text, "thsm-veto") }, { waitMs });
  const recovery = async (): Promise<ApprovedStatement> =>
    approved(
      await client.draftGuard({
        keyId: key.keyId,
        approvers: [dora],
        quorum: 1,
        delay: 0,
        isRecovery: true,
      }),
      [dora],
    );

  step(
    "the library reports why a statement is invalid, and publishes no invalid or duplicate statement",
    async () => {
      const fresh = await client.generateKey({
        token: "dns",
        label: "second",
        algorithm: "ed25519",
      });
      key = await guardKey(cluster, client, fresh, { delay: 3 });
      const { text, statement } = ceremonyFor(key);
      const other = (fields: object): ApprovedStatement =>
        approved(formatStatement({ ...statement, ...fields }));
      for (const [one, code, reason] of [
        [
          approved(text, [ann, ann, dora]),
          "ERR_REFUSED_BY_POLICY",
          "1 of 2 required approvals: ask ben or cleo",
        ],
        [{ text, approvals: [ann.sign(text, "thsm-veto")] }, "ERR_INVALID_SIGNATURE", "namespace"],
        [other({ cluster: "other" }), "ERR_REFUSED_BY_POLICY", "cluster other"],
        [other({ guard: "0".repeat(64) }), "ERR_CONFLICT", "NOT delivered"],
        [other({ guard: key.guard!.statement.guard }), "ERR_CONFLICT", "outdated"],
        [other({ keyId: "1".repeat(32) }), "ERR_UNKNOWN_KEY", "no key"],
        [
          approved(await client.draftGuard({ keyId: key.keyId, isRecovery: true }), []),
          "ERR_REFUSED_BY_POLICY",
          "at least one",
        ],
      ] as const) {
        expect((await failure(client.submitStatement(one), code)).message).to.include(reason);
      }
      await failure(veto({ text }, dora), "ERR_REFUSED_BY_POLICY");
      await failure(veto({ text: formatStatement(key.guard!.statement) }, ann), "ERR_CONFLICT");
      for (const _ of [1, 2])
        await client.submitStatement(
          approved(text, [...Array.from({ length: 40 }, () => ben), ann]),
        );
      for (const by of [ann, ann, ben]) await veto({ text }, by);
      const types = (await (await intruder.as("c1")).sender.events(key.keyId)).map(
        ({ type }) => type,
      );
      expect(types.filter((type) => /^statement-(submitted|vetoed)/.test(type))).to.deep.equal([
        "statement-submitted",
        "statement-submitted",
        "statement-vetoed",
      ]);
    },
  );

  step(
    "a refresh fails if its request does not name the key's current guard, and no daemon moves the key automatically",
    async () => {
      const config = await readClientConfig(cluster.env["THSM_CONFIG"] ?? "");
      const [members, identity] = [
        await readCluster(config.cluster),
        await IdentityLock.of(config),
      ];
      await identity.open(cluster.pin);
      const { signal } = approving;
      const bus = await openBus(config, members, identity, silentLogger, signal, () => {});
      const record = await intruder.recordOf(key);
      const context = {
        bus,
        cluster: members,
        client: "c1",
        openSession: () => expect.fail("nothing is dealt"),
      };
      const order = {
        base: { ...record, statements: [] },
        dealers: ["n1", "n2"],
        stepMs: 60_000,
        disputes: new Disputes(),
        onStep: () => {},
      };
      const ended = await dealJointly(context, order, signal);
      await bus.close();
      expect(ended?.reason).to.equal("the attempt does not name the key's present guard");
      expect(whyNotAutomatic(members, record)).to.include("approvers");
    },
  );

  step("vetoes by a quorum of approvers stop a recovery that would replace the guard", async () => {
    const guard = await recovery();
    await client.submitStatement(guard, { waitMs: 0 });
    const waiting = failure(
      client.submitStatement(guard, { waitMs: 3_600_000 }),
      "ERR_REFUSED_BY_POLICY",
    );
    expect(await veto(guard, ann)).to.include({ awaits: "vetoes" });
    expect(await veto(guard, ben)).to.not.have.property("awaits");
    expect((await waiting).message).to.include("vetoed by ann, ben");
  });

  step("a recovery replaces the guard after the full delay, despite a single veto", async () => {
    const [guard, startMs] = [await recovery(), performance.now()];
    await client.submitStatement(guard, { waitMs: 0 });
    await veto(guard, ann);
    await decideGuard(cluster, nodes, guard.text);
    expect(await client.submitStatement(guard)).to.not.have.property("awaits");
    expect(performance.now() - startMs).to.be.above(3000);
    await failure(holdCeremony(client, key), "ERR_REFUSED_BY_POLICY");
    vetoed = await holdCeremony(client, key, [dora]);
  });

  step("a veto is reported as incomplete while one of the key's nodes is down", async () => {
    await cluster.kill("n3");
    expect((await veto(vetoed, dora, 0)).nodes).to.include("n3");
    await startServing(cluster, "n3");
    expect(await veto(vetoed, dora)).to.not.have.property("awaits");
    expect((await auditOf(cluster)).codes).to.deep.equal([]);
  });

  const generate = (): Promise<KeyInfo> =>
    client.generateKey({ token: "dns", label: "ksk", modulusBits: 1024 });

  /** Each node must sign the approved RRset, and refuse it after a veto. */
  async function expectGuarded(other: KeyInfo): Promise<void> {
    const { text, data } = await holdCeremony(client, other);
    const record = await intruder.recordOf(other);
    for (const { kind, reason } of await intruder.ask(record, nodes, requestFor(8, data)))
      expect(kind, reason).to.not.equal("refusal");
    expect(
      await client.vetoStatement({ text, veto: ann.sign(text, "thsm-veto") }),
    ).to.not.have.property("awaits");
    await intruder.expectRefusal(record, nodes, requestFor(8, data), "no statement in force");
    expect((await shareFiles(cluster, nodes, other)).flat()).to.have.lengthOf(3);
  }

  needs(slow).using(step)(
    "a guard stays in force when THSM_KEY is rebuilt after a rollback or a loss of the NATS store",
    async () => {
      const other = await generate();
      await client.close();
      await intruder.saveStore("older");
      client = await cluster.client();
      const { data } = await holdCeremony(client, await guardKey(cluster, client, other));
      for (const store of ["older", undefined]) {
        await client.close();
        await intruder.replaceStore(store);
        await cluster.thsmJson("cluster", "recover", "--dir", cluster.dir);
        await cluster.up();
        client = await cluster.client();
        await signRrset(client, other, data);
        await expectGuarded(other);
      }
    },
  );

  needs(slow).using(step)(
    "a guard stays in force after the client that submitted the guard is retired",
    async () => {
      const { dir } = cluster;
      const change = async (
        parts: string[],
        clients: string[],
        retire: string[],
      ): Promise<void> => {
        await Promise.all([client.close(), intruder.close()]);
        await cluster.down();
        const flags = [
          `--token=dns=${clients.join()}`,
          ...retire.map((name) => `--retire=${name}`),
        ];
        await cluster.thsmJson("cluster", "change", "--dir", dir, ...flags, ...parts);
        await cluster.up();
        client = await cluster.client();
      };
      const pinSource = cluster.path("c2.pin");
      writeFileSync(pinSource, cluster.pin, { mode: 0o600 });
      await createIdentity({ role: "client", name: "c2", out: join(dir, "c2"), pinSource });
      await change([join(dir, "c2/c2.public.toml")], ["c1", "c2"], []);
      const other = await generate();
      const submitter = await connect({ configFile: join(dir, "c2/client.toml") });
      await submitter.unlock(cluster.pin);
      const { data } = await holdCeremony(submitter, await guardKey(cluster, submitter, other));
      await submitter.close();
      await change([], ["c1"], ["c2"]);
      await signRrset(client, other, data);
      await expectGuarded(other);
    },
  );

  needs(slow).using(step)(
    "an interrupted move from a lost node is repeated under the same guard, and the veto holds on the new node",
    async () => {
      await Promise.all([client.close(), intruder.close(), destroyNode(cluster, "n3")]);
      await addNodes(cluster, ["n4"], ["n3"]);
      client = await cluster.client();
      const next = ["n1", "n2", "n4"];
      const move = approved(
        (await client.draftMove({ keyId: key.keyId, nodes: next, lost: ["n3"] })) ?? "",
        [dora],
      );
      const interrupted = client.submitStatement(move, {
        waitMs: 300_000,
        onFingerprint: () =>
          void cluster.kill("n4").then(() => approveAll(cluster, ["n1", "n2"], approving.signal)),
      });
      expect(await interrupted)
        .to.include({ awaits: "move" })
        .and.have.property("failure");
      const meanwhile = await holdCeremony(client, key, [dora]);
      await startServing(cluster, "n4");
      expect(await client.submitStatement(move)).to.not.have.property("awaits");
      key = await currentKey(client, key);
      expect(key.parties).to.deep.equal(next);
      await cluster.kill("n1");
      await signRrset(client, key, meanwhile.data);
      const record = await intruder.recordOf(key);
      await intruder.publish("c1", key, {
        type: "statement-submitted",
        proposal: record.hash,
        ...approved(vetoed.text, [dora]),
      });
      await intruder.expectRefusal(
        record,
        ["n2", "n4"],
        requestFor(15, vetoed.data),
        "no statement in force",
      );
    },
  );
});
