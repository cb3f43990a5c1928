/** @module Checkpoints of a real cluster: made, kept elsewhere, proven and verified without our code. */
import { createHash } from "node:crypto";
import { cp, mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import {
  checkpointDigest,
  checkpointText,
  parseCheckpoint,
} from "../../../src/streams/checkpoint/checkpoint.js";
import { parseNote } from "../../../src/streams/checkpoint/note.js";
import type { HsmClient, KeyInfo, SigningSession } from "../../../src/client/index.js";
import { failure } from "../../support/errors.js";
import { run, type Outcome } from "../../support/run.js";
import { commandsOf } from "../../support/verify-page.js";
import { fixture } from "../../support/steps.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { fullCheckpoint } from "../../support/history.js";
import { checkpointEverySecond } from "../../support/prepare.js";

const digest = (text: string): Buffer => createHash("sha256").update(text).digest();

describe("checkpoints of a real cluster", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let client: HsmClient;
  let session: SigningSession;
  let zsk: KeyInfo;
  let audit: KeyInfo;
  let directory: string;
  /** `thsm audit checkpoint` before the first request. */
  let premature: Outcome;

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, prepare: checkpointEverySecond });
    directory = cluster.path("kept");
    premature = await cluster.thsm("audit", "checkpoint", "--witnesses", "3");
    client = await cluster.client();
    zsk = await client.generateKey({ token: "dns", label: "zsk", modulusBits: 1024 });
    const policy = { encodings: ["checkpoint"], hashes: ["sha256"] } as const;
    audit = await client.generateKey({ token: "dns", label: "audit", modulusBits: 1024, policy });
    session = await client.openSession("dns", "test");
    await signSome(3);
    await mkdir(directory);
    await cp(join(cluster.dir, "auditor", "cluster.toml"), join(directory, "cluster.toml"));
    const pem = await cluster.thsmJson<{ pem: string }>("key", "show", "--pem", "audit");
    await writeFile(join(directory, "cluster.pem"), pem.pem);
  });
  after(async () => {
    await session?.close();
    await client?.close();
    await cluster?.close();
  });

  async function signSome(count: number): Promise<void> {
    const input = { keyId: zsk.keyId, encoding: "pkcs1v15", hash: "sha256" } as const;
    for (let i = 0; i < count; i++) await session.sign({ ...input, data: digest(String(i)) });
  }

  const inFile = (name: string): string => join(directory, name);
  const offline = (): string[] => ["--offline", cluster.path("export")];

  async function succeeds(...parameters: string[]): Promise<string> {
    const { code, text } = await cluster.thsm(...parameters);
    expect(code, text).to.equal(0);
    return text;
  }

  /** Keeps a checkpoint of all nodes over at least so many requests, and returns its path. */
  async function checkpoint(file: string, least: number, ...flags: string[]): Promise<string> {
    await fullCheckpoint(cluster);
    await succeeds("audit", "checkpoint", "--witnesses", "3", "--out", inFile(file), ...flags);
    const note = parseNote(await readFile(inFile(file), "utf8"));
    expect(parseCheckpoint(note.text).size).to.be.at.least(least);
    return inFile(file);
  }

  const kept = fixture(async () => {
    // Two keys' tests and three signatures.
    const monday = await checkpoint("monday.checkpoint", 5);
    await signSome(1);
    return { monday, today: await checkpoint("today.checkpoint", 6, "--threshold", "audit") };
  });
  const exported = fixture(async () => {
    await kept();
    await succeeds("audit", "export", cluster.path("export"));
  });
  const proveInclusion = async (file: string, ...flags: string[]): Promise<string> => {
    const from = ["--checkpoint", (await kept()).today, "--out", inFile(file)];
    await succeeds("audit", "prove", "inclusion", "4", ...from, ...flags);
    return await readFile(inFile(file), "utf8");
  };
  const inclusion = fixture(() => proveInclusion("4711.proof"));

  function shell(script: string): Promise<Outcome> {
    return run("bash", ["-c", `cd '${directory}'; ${script}`], { env: cluster.env });
  }

  it("are identical on all nodes, and match the one that the cluster signs", async () => {
    const { today } = await kept();
    const { signatures } = parseNote(await readFile(today, "utf8"));
    const names = ["dev/n1", "dev/n2", "dev/n3", `dev/${audit.keyId}`];
    expect(signatures.map(({ name }) => name)).to.have.members(names);
    await succeeds("audit", "verify", "--checkpoint", today);
  });

  it("do not exist before the first request", () => {
    expect(premature.code).to.not.equal(0);
    expect(premature.text).to.contain("no checkpoint is signed by 3 nodes yet");
  });

  it("get the cluster's threshold signature only if the nodes have computed the same checkpoint themselves", async () => {
    const { text } = parseNote(await readFile((await kept()).today, "utf8"));
    const honest = parseCheckpoint(text);
    const forged = { ...honest, root: digest("another history") };
    expect(checkpointText(honest)).to.equal(text);
    const ask = (keyId: string, encoding: "checkpoint" | "pkcs1v15", data: string) =>
      session.sign({ keyId, encoding, hash: "sha256", data: Buffer.from(data, "hex") });
    await failure(
      ask(audit.keyId, "checkpoint", checkpointDigest(forged)),
      "ERR_REFUSED_BY_POLICY",
    );
    await failure(ask(audit.keyId, "pkcs1v15", checkpointDigest(honest)), "ERR_REFUSED_BY_POLICY");
    await failure(ask(zsk.keyId, "checkpoint", checkpointDigest(honest)), "ERR_REFUSED_BY_POLICY");
    expect(await ask(audit.keyId, "checkpoint", checkpointDigest(honest))).to.have.length(128);
  });

  it("are signed with a key that PKCS#11 shows as unusable for signing", async () => {
    const { code, text } = await cluster.pkcs11Tool("--list-objects", "--type", "privkey");
    expect(code, text).to.equal(0);
    const usage = (label: string): string =>
      new RegExp(`label: +${label}\\n[^]*?Usage: *(.*)`).exec(text)?.[1] ?? expect.fail(text);
    expect(usage("zsk")).to.contain("sign");
    expect(usage("audit")).to.not.contain("sign");
  });

  it("prove the inclusion of their requests, also from an export", async () => {
    const { monday, today } = await kept();
    await exported();
    const [text, again] = await Promise.all([
      inclusion(),
      proveInclusion("again.proof", ...offline()),
      succeeds(
        "audit",
        "prove",
        "consistency",
        monday,
        today,
        "--out",
        inFile("week.proof"),
        ...offline(),
      ),
    ]);
    expect(again).to.equal(text);
    for (const proof of ["4711.proof", "week.proof"]) {
      expect(await succeeds("audit", "check-proof", inFile(proof))).to.match(/^HOLDS: /);
    }
    await writeFile(inFile("wrong.proof"), text.replace(/"seq": 4/, '"seq": 3'));
    expect((await cluster.thsm("audit", "check-proof", inFile("wrong.proof"))).code).to.equal(3);
    expect((await cluster.thsm("audit", "check-proof", inFile("absent.proof"))).code).to.equal(2);
  });

  it("can be verified with the commands in the manual, which detect tampering", async () => {
    const proof = await inclusion();
    const all = commandsOf("Verify a checkpoint");
    const [node, key] = [
      commandsOf("Verify a checkpoint", 0, 1),
      commandsOf("Verify a checkpoint", 1, 2),
    ];
    const good = await shell(all);
    expect(good.code, good.text).to.equal(0);
    expect(good.text).to.contain("Signature Verified Successfully");
    expect(good.text).to.contain("Verified OK");
    expect(good.text).to.contain("the request is under the checkpoint");
    const today = await readFile(join(directory, "today.checkpoint"), "utf8");
    const write = (file: string, text: string) => writeFile(join(directory, file), text);
    await write("today.checkpoint", today.replace(/^dev\//, "dex/"));
    expect((await shell(node)).code).to.not.equal(0);
    expect((await shell(`sed '/^$/,$d' today.checkpoint > text; ${key}`)).code).to.not.equal(0);
    await write("today.checkpoint", today);
    expect((await shell(all)).code).to.equal(0);
    for (const changed of [
      proof.replace(/"seq": 4/, '"seq": 3'),
      proof.replace(/req\.([^.]+)\./, "req.x$1."),
      proof.replace(/\\"attempt\\":\d/, '\\"attempt\\":0'),
    ]) {
      expect(changed).to.not.equal(proof);
      await write("4711.proof", changed);
      expect((await shell(all)).text).to.not.contain("the request is under the checkpoint");
    }
    await write("4711.proof", proof);
  });

  it("reveal a rollback of the store, which an auditor cannot detect otherwise", async () => {
    await exported();
    await signSome(2);
    // The export is from before.
    const requests = await readFile(cluster.path("export", "THSM_REQ.ndjson"), "utf8");
    const before = requests.trimEnd().split("\n").length;
    const verify = ["audit", "verify", ...offline()];
    const [friday] = await Promise.all([
      checkpoint("friday.checkpoint", before + 1, "--threshold", "audit"),
      succeeds(...verify),
    ]);
    const found = await cluster.thsm(...verify, "--checkpoint", friday);
    expect(found.code, found.text).to.equal(3);
    expect(found.text).to.contain("AUDIT_CHECKPOINT_BEYOND_STREAM");
    const proof = await cluster.thsm(
      "audit",
      "prove",
      "inclusion",
      "4",
      "--checkpoint",
      friday,
      ...offline(),
    );
    expect(proof.code, proof.text).to.equal(3);
  });
});
