/** @module The procedures of docs/operate/servers.md. With SLOW=1, each server dies during the copy. */
import { randomBytes, randomInt } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { jetstreamManager, type JetStreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { filesIn } from "../../../src/deployment/server-store.js";
import { readPart } from "../../../src/deployment/public-part.js";
import { openMember } from "../../../src/streams/members/member.js";
import { packageFolder } from "../../../src/base/package.js";
import { keptStreams, streamNames } from "../../../src/streams/wire/subjects.js";
import { eventually } from "../../support/eventually.js";
import { Machines, servers } from "../../support/joined-cluster.js";
import { needs, slow } from "../../support/needs.js";
import { run } from "../../support/run.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";

describe("a cluster whose NATS servers change", function () {
  this.timeout(600_000);
  const step = procedure();
  const nodes = ["n1", "n2", "n3"];
  let machines: Machines, network: string, growth: string[], entries: unknown, singleStore: unknown;

  const enroll = (name: string, host: number): Promise<string> =>
    machines.identity("server", name, "--host", `${network}.${host}`);
  const sign = (): Promise<string> =>
    machines.ok(
      "sign",
      "--key",
      "k",
      "-o",
      machines.at(randomBytes(8).toString("hex")),
      machines.bundle,
    );
  const filesOfSingleStore = () => filesIn(machines.at("s1-state", "jetstream"));

  /** Returns the bundle's code. */
  async function change(...words: string[]): Promise<string> {
    const { code, text } = await machines.change(...words);
    expect(code, text).to.equal(0);
    return /^code: (.*)$/m.exec(text)![1]!;
  }

  async function rejoin(names: readonly string[], code: string, ...flags: string[]): Promise<void> {
    await Promise.all(names.map((name) => machines.join(name, code, ...flags)));
    await Promise.all(
      names.filter((name) => name !== "client").map((name) => machines.start(name)),
    );
  }

  /** As systemd would. nats-server 2.15.3 can crash once if an empty server replays a restore that it had led. */
  async function startUntilCurrent(name: string): Promise<void> {
    const exits = async (): Promise<number> =>
      (await machines.log(name)).split("nats-server has stopped").length;
    const known = await exits();
    let hasCrashed = false;
    await machines.start(name);
    await eventually(
      `the streams on ${name}`,
      async () => {
        if (!hasCrashed && (await exits()) > known) {
          hasCrashed = true;
          await machines.start(name);
        }
        const { text } = await machines.thsm("status", "--as", machines.at("aud", "auditor.toml"));
        return /servers: 3 of 3/.test(text) && !text.includes("behind");
      },
      120_000,
    );
  }

  async function asAuditor<T>(read: (manager: JetStreamManager) => Promise<T>): Promise<T> {
    const { connection } = await openMember(machines.at("aud", "auditor.toml"));
    try {
      return await read(await jetstreamManager(connection, { checkAPI: false }));
    } finally {
      await connection.close();
    }
  }

  /** The first entry and the one at `last`, with their times. */
  const sample = (last: Record<string, number>) =>
    asAuditor(async ({ direct, streams }) => {
      const found = [];
      for (const stream of keptStreams)
        for (const seq of [1, (last[stream] ??= (await streams.info(stream)).state.last_seq)]) {
          const { subject, timestamp, data } = (await direct.getMessage(stream, { seq }))!;
          found.push([stream, seq, subject, timestamp, Buffer.from(data).toString()]);
        }
      return found;
    });
  const last: Record<string, number> = {};

  before(async () => {
    machines = new Machines();
    const hosts = ["s1", ...nodes, "client", "aud"];
    await machines.create(hosts);
    network = (await readPart(machines.at("s1", "s1.public.toml"))).hosts![0]!.replace(/\.1$/, "");
    await rejoin(hosts, (await machines.codeOn("n1"))!);
    await mkdir(machines.at("client-state"), { mode: 0o700 });
    await machines.status(/nodes: 3 of 3 work/);
    await machines.ok("key", "generate", "--label", "k", "--algorithm", "ed25519");
    await sign();
  });
  after(() => machines.root.close());

  step("moves its only server to another address", async () => {
    const code = await change(await enroll("s1", 11));
    await rejoin(["s1", ...nodes, "client", "aud"], code, "--settings");
    await machines.status(/nodes: 3 of 3 work/);
    await sign();
  });

  step("keeps signing while two new servers wait for the streams to be copied", async () => {
    growth = await Promise.all([enroll("s2", 2), enroll("s3", 3)]);
    const code = await change(...growth);
    const early = await machines.thsm(
      "join",
      machines.bundle,
      "--dir",
      machines.at("s1"),
      "--no-services",
      "--code",
      code,
    );
    expect(early.text).to.include("Run thsm join on both new servers first");
    await rejoin(["s2", "s3"], code);
    // This node learns the new addresses too early.
    await rejoin(["n1"], code, "--settings");
    expect(await machines.codeOn("n1", "--settings")).to.equal(await change(...growth));
    for (const name of ["s2", "s3"])
      expect(await readFile(machines.at(name, "server.conf"), "utf8")).to.not.match(
        /# (provisioner|node|client|operator|auditor)/,
      );
    await sign();
  });

  step("copies every entry to three servers, although one dies meanwhile", async () => {
    await machines.stop("n3");
    entries = await sample(last);
    await machines.join("s1", (await machines.codeOn("s1"))!);
    await machines.stop("s1");
    singleStore = await filesOfSingleStore();
    for (const victim of isSlow ? ["s1", "s2", "s3", "s1", "s2", "s1"] : ["s1"]) {
      const before = (await machines.log("s1")).length;
      await machines.start("s1");
      const hasBegun = async () =>
        /stream-copying.*THSM_REQ/.test((await machines.log("s1")).slice(before));
      await eventually("the copy", hasBegun, 120_000).catch(async () =>
        expect.fail((await machines.log("s1")).slice(-3000)),
      );
      await delay(isSlow ? randomInt(200) : 0);
      process.kill(
        Number(await readFile(machines.at(`${victim}-state`, "nats-server.pid"), "utf8")),
        "SIGKILL",
      );
      await machines.stop("s1");
      if (victim !== "s1") await machines.start(victim);
    }
    await machines.start("s1");
    await eventually(
      "the end of the copy",
      () => servers.every((name) => !existsSync(machines.at(name, "agent.await-streams"))),
      120_000,
    ).catch(async () => expect.fail((await machines.log("s1")).slice(-3000)));
    await machines.status(/servers: 3 of 3/);
    expect(await sample(last)).to.deep.equal(entries);
    await machines.start("n3");
    await sign();
    await asAuditor(async ({ streams, consumers }) => {
      for (const stream of keptStreams)
        expect((await streams.info(stream)).cluster?.replicas).to.have.length(2);
      for (const node of nodes)
        expect(
          (await consumers.info(streamNames.deals, `node-${node}`)).cluster?.replicas,
        ).to.have.length(2);
    });
    for (const node of nodes) expect(await machines.log(node)).to.not.include("history-");
    expect(await filesOfSingleStore()).to.deep.equal(singleStore);
  });

  needs(slow).using(step)(
    "keeps the old single-server store and the new clustered store after NATS has checked for orphaned streams",
    async () => {
      await delay(40_000);
      expect(await filesOfSingleStore()).to.deep.equal(singleStore);
      await sign();
    },
  );

  step("signs without the original server, and has a clean audit log", async () => {
    await rejoin(
      ["n2", "n3", "client", "aud"],
      (await machines.codeOn("n2", "--settings"))!,
      "--settings",
    );
    await machines.ok("cluster", "bundle", "--dir", machines.at("admin"));
    expect(await readFile(machines.bundle, "utf8")).to.not.include("isGrowing");
    await machines.stop("s1");
    await machines.status(/SIGNING WORKS.*nodes: 3 of 3/);
    await sign();
    await machines.ok("audit", "verify");
  });

  step(
    "replaces a machine that was both NATS server and node with one thsm cluster change and one thsm join",
    async () => {
      await machines.stop("n2");
      for (const dir of ["s1", "s1-state"]) await rm(machines.at(dir), { recursive: true });
      const lines = await Promise.all([enroll("s1", 11), machines.identity("node", "n4")]);
      await machines.start("client");
      await machines.root.pkcs11Tool("--list-objects");
      const changing = machines.change("--replace", "n2", "--lost", ...lines);
      await eventually(
        "the bundle",
        async () => (await readFile(machines.bundle, "utf8")).includes('"n4 member"'),
        60_000,
      );
      const env = {
        ...machines.root.env,
        LAYOUTS: JSON.stringify({ server: machines.at("s1"), node: machines.at("n4") }),
      };
      const program = [
        "--import",
        join(packageFolder, "dist/test/support/other-layouts.js"),
        join(packageFolder, "dist/src/cli/main.js"),
      ];
      const joining = (...flags: string[]) =>
        run(process.execPath, [...program, "join", machines.bundle, "--no-services", ...flags], {
          env,
        });
      const code = /^code: (.*)$/m.exec((await joining()).text)![1]!;
      expect(existsSync(machines.at("s1", "agent.toml"))).to.equal(false);
      const [joined] = await Promise.all([
        joining("--code", code),
        machines.approve(code, ["n1", "n3"]),
      ]);
      expect(joined.code, joined.text).to.equal(0);
      await startUntilCurrent("s1");
      await machines.start("n4");
      const { text } = await changing;
      expect(text, text).to.include("roster 2 is in force").and.not.include("WARNING");
      await machines.status(/nodes: 3 of 3.*servers: 3 of 3/);
      expect(await machines.ok("--json", "key", "list")).to.include('"n4"');
    },
  );

  needs(slow).using(step)(
    "moves one of three servers to another address, with its store",
    async () => {
      const store = machines.at("s2-state", "jetstream", "THSM", "streams", "THSM_KEY");
      const { birthtimeMs } = await stat(store);
      const code = await change(await enroll("s2", 12));
      await rejoin(["s2"], code);
      expect((await machines.log("s2")).match(/client connections on .*/g)?.at(-1)).to.include(
        `${network}.12:`,
      );
      await sign();
      for (const name of ["s1", "s3"]) await rejoin([name], code, "--settings");
      await rejoin(["n1", "n3", "n4", "client", "aud"], code, "--settings");
      await machines.status(/nodes: 3 of 3.*servers: 3 of 3/);
      expect((await stat(store)).birthtimeMs).to.equal(birthtimeMs);
      await sign();
      await machines.ok("audit", "verify");
    },
  );
});
