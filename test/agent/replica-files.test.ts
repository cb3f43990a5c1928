/** @module The agent's reader and its evidence, on files that real servers have written. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import files, { mkdir, readFile, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { dirname } from "node:path";
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import { expect } from "chai";
import { connect } from "nats";
import { blockPath } from "../../src/agent/replica/blocks.js";
import { CopyReader } from "../../src/agent/replica/copy.js";
import { answer, ask, obstacleTo, type Question } from "../../src/agent/replica/evidence.js";
import { streamFolder } from "../../src/deployment/server-store.js";
import { readCertificates } from "../../src/streams/connection/certificates.js";
import { AgentCluster } from "../support/agents.js";
import { eventually } from "../support/eventually.js";
import { natsServers, versionOf } from "../support/nats-servers.js";
import { reservePort } from "../support/ports.js";
import { replacements } from "../support/replace.js";

describe("the agent's check of the files in which NATS stores THSM_KEY", function () {
  this.timeout(120_000);
  const site = new AgentCluster({ servers: 3 });
  const replace = replacements();
  afterEach(syncBuiltinESMExports);
  let block: Buffer;
  let count = 0;

  /** Forty entries, whose lengths leave every remainder in the checksum. Every other one has headers. */
  async function written(binary: string): Promise<Buffer> {
    const [port, store] = [await reservePort(), site.path(`store${count++}`)];
    const server = spawn(binary, ["-js", "-a", "127.0.0.1", "-p", `${port}`, "-sd", store], {
      stdio: "ignore",
    });
    try {
      const nats = await eventually("NATS", () => connect({ port }).catch(() => undefined), 60_000);
      const options = { timeout: 60_000 };
      const { streams } = await jetstreamManager(nats, options);
      await streams.add({ name: "THSM_KEY", subjects: ["thsm.v1.key.>"], max_bytes: 120_000 });
      for (let i = 0; i < 40; i++) {
        const id = i % 2 === 0 ? { msgID: `${100 + i}`.padEnd(5, "x") } : {};
        await jetstream(nats, options).publish("thsm.v1.key.a", "abc".repeat(i), id);
      }
      // It does not fit into the first block.
      await jetstream(nats, options).publish("thsm.v1.key.a", Buffer.alloc(31_000));
      await nats.close();
    } finally {
      if (server.kill()) await once(server, "exit");
    }
    const folder = streamFolder(store, "THSM_KEY").replace("/THSM/", "/$G/");
    expect(await new CopyReader(folder).read()).to.include({ last: 41, fault: undefined });
    return await readFile(blockPath(folder, 1));
  }
  async function folderWith(bytes: Buffer, folder = site.path(`copy${count++}`)): Promise<string> {
    await mkdir(dirname(blockPath(folder, 1)), { recursive: true });
    await writeFile(blockPath(folder, 1), bytes);
    return folder;
  }
  const read = async (bytes: Buffer) => await new CopyReader(await folderWith(bytes)).read();
  const changedAt = (at: number) =>
    Buffer.from(block.map((byte, i) => (i === at ? byte ^ 1 : byte)));
  const endOf = (entries: number): number => {
    let at = 0;
    for (let i = 0; i < entries; i++) at += block.readUInt16LE(at);
    return at;
  };

  before(async () => {
    await site.install();
    block = await written(site.binary);
  });
  after(() => site.close());

  for (const binary of natsServers) {
    it(`finds no damage in the files that nats-server ${versionOf(binary)} writes`, async () => {
      const { summary } = await read(block);
      expect(await read(await written(binary))).to.deep.equal({
        last: 40,
        runs: [[1, 40]],
        summary,
        fault: undefined,
        hasGap: false,
        isReadable: true,
      });
    });
  }

  it("detects a change of any byte of a record, and still reads the later entries", async () => {
    const whole = await read(block);
    for (let at = endOf(2); at < endOf(3); at++) {
      const { summary, fault, runs } = await read(changedAt(at));
      expect(summary, `byte ${at}`).to.not.equal(whole.summary);
      // The length of the headers has no checksum.
      if (at - endOf(2) >= 35 && at - endOf(2) < 39) continue;
      expect(fault).to.equal(`1.blk is corrupt at byte ${endOf(2)}`);
      expect(runs.flat()).to.deep.equal([1, 2, 4, 40]);
    }
  });

  it("detects missing and repeated entries, also in files that were intact at an earlier check", async () => {
    const reader = new CopyReader(await folderWith(block));
    for (const [bytes, fault] of [
      [block, undefined],
      [block.subarray(endOf(3)), "it lacks the entries 1 to 3"],
      [Buffer.concat([block, block.subarray(endOf(38))]), "entry 39 is out of order"],
      [block.subarray(0, -1), `1.blk is corrupt at byte ${endOf(39)}`],
    ] as const) {
      await folderWith(bytes, reader.folder);
      expect((await reader.read()).fault).to.equal(fault);
    }
  });

  it("gives the same result whether it reads the files as they grow or all at once", async () => {
    const reader = new CopyReader(await folderWith(block));
    for (const bytes of [
      block.subarray(0, endOf(5)),
      block.subarray(0, endOf(9)),
      block.subarray(0, endOf(12) + 3),
      block.subarray(0, endOf(20)),
      // An old record changes while new ones arrive.
      changedAt(endOf(3) - 1),
      block.subarray(0, endOf(30)),
      block,
    ]) {
      await folderWith(bytes, reader.folder);
      expect(await reader.read()).to.deep.equal(await read(bytes));
    }
  });

  it("detects at once that the last entries are recorded as deleted", async () => {
    const folder = await folderWith(block.subarray(0, endOf(6)));
    // As nats-server 2.15.3 wrote it after the truncation of a block with 14 entries.
    const tombstone = "1e0000000e000000000000400005b3037d81f6180000d49e17985fadfa0c";
    await writeFile(blockPath(folder, 2), tombstone, "hex");
    expect((await new CopyReader(folder).read()).fault).to.equal("it lacks the entries 7 to 14");
  });

  for (const [call, errno, isDamage] of [
    ["readFile", -74, true],
    ["stat", -117, true],
    ["readdir", -5, true],
    ["readFile", -24, false],
  ] as const) {
    it(`reports the files as ${isDamage ? "damaged" : "unchecked"} if ${call} fails with ${errno}`, async () => {
      const reader = new CopyReader(await folderWith(block));
      const error = Object.assign(new Error(), { errno, code: `Unknown system error ${errno}` });
      replace.value(files, call, () => Promise.reject(error));
      syncBuiltinESMExports();
      const outcome = await reader.read().catch((thrown: unknown) => thrown);
      if (!isDamage) expect(outcome).to.equal(error);
      else expect(outcome).to.include({ isReadable: false }).and.property("fault").includes(errno);
    });
  }

  describe("before a repair: the damaged files", () => {
    const asking = async (bytes: Buffer) =>
      await ask(await folderWith(bytes), await read(bytes), 40);
    async function from(server: string, { text }: Question, bytes = block, signer = server) {
      const [cert, key] =
        signer === "op" ? ["cert.pem", "key.pem"] : ["tls/server.crt", "tls/server.key"];
      const tls = { certFile: site.path(signer, cert), keyFile: site.path(signer, key) };
      return { server, answer: await answer(await folderWith(bytes), text, tls) };
    }
    const obstacle = async (question: Question, ...peers: ReturnType<typeof from>[]) =>
      obstacleTo(
        question,
        await Promise.all(peers),
        site.cluster,
        await readCertificates(site.path("s3/tls/ca.crt")),
      );

    it("are set aside only after fresh, signed answers from two servers with intact copies", async () => {
      const [asked, earlier] = [await asking(changedAt(200)), await asking(changedAt(200))];
      const first = from("s1", asked);
      expect(await obstacle(asked, first, from("s2", asked))).to.equal(undefined);
      for (const second of [
        first,
        from("s2", earlier),
        from("s2", asked, changedAt(200)),
        from("s2", asked, block, "s1"),
        from("op", asked),
        Promise.resolve({ server: "s2", answer: "junk" }),
      ])
        expect(await obstacle(asked, first, second)).to.include("have yet to confirm");
    });

    it("of a large stream are set aside only if both servers sign counters that cover them", async () => {
      const own = { first: 1, last: 90, missing: 2 };
      const asked = { ...(await asking(block)), counted: new Map([["THSM_REQ", own]]) };
      const counting = async (server: string, ...lines: string[]) => {
        const [certFile, keyFile] = ["crt", "key"].map((one) =>
          site.path(server, `tls/server.${one}`),
        );
        const tls = { certFile: certFile!, keyFile: keyFile! };
        return { server, answer: await answer(await folderWith(block), asked.text, tls, lines) };
      };
      const beside = (second: ReturnType<typeof from>) =>
        obstacle(asked, counting("s1", "THSM_REQ 1 90 0"), second);
      const edited = async (edit: (text: string) => string) => {
        const { server, answer: text = "" } = await counting("s2", "THSM_REQ 1 89 0");
        return { server, answer: edit(text) };
      };
      expect(await beside(counting("s2", "THSM_SHARE 1 0 0", "THSM_REQ 9 99 0"))).to.equal(
        undefined,
      );
      expect(await beside(counting("s2", "THSM_REQ 1 89 0"))).to.include("that s2 lacks");
      expect(await beside(counting("s2", "THSM_REQ 1 90 1"))).to.include("copies differ");
      expect(await beside(counting("s2"))).to.include("monitorPort");
      for (const edit of [
        (text: string) => text.replace("THSM_REQ 1 89", "THSM_REQ 1 90"),
        (text: string) => text.split(",").slice(0, 4).join(),
      ])
        expect(await beside(edited(edit))).to.include("has signed no counters");
    });

    it("are not set aside if the answering servers' certificates have expired", async () => {
      const asked = await asking(changedAt(200));
      const answers = [from("s1", asked), from("s2", asked)];
      expect(await obstacle(asked, ...answers)).to.equal(undefined);
      const laterMs = Date.now() + 826 * 86_400_000;
      replace.value(Date, "now", () => laterMs);
      expect(await obstacle(asked, ...answers)).to.include("have yet to confirm");
    });

    it("are not set aside if another server lacks some of their entries, or the other servers' copies differ", async () => {
      const short = block.subarray(0, endOf(39));
      const [long, cut] = [await asking(changedAt(200)), await asking(block.subarray(0, 500))];
      expect(await obstacle(long, from("s1", long), from("s2", long, short))).to.equal(
        "it holds entries that s2 lacks",
      );
      expect(await obstacle(cut, from("s1", cut), from("s2", cut, short))).to.include("differ");
    });
  });
});
