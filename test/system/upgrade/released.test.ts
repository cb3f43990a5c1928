/**
 * @module What was released keeps working. For each release, test/released has an archive of what a small cluster and
 * its users stored (streams, journals, shares, identities, exports, a bookmark, a checkpoint, signatures, backups).
 * PINs and keys in the archives are examples.
 */
import { verify } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { connect } from "../../../src/client/index.js";
import { readCluster } from "../../../src/identity/cluster.js";
import { releases, unpack, previous } from "../../released/releases.js";
import { sayAt } from "../../support/new-nodes.js";
import { run, succeed, type Outcome } from "../../support/run.js";
import { runThsm, succeedThsm } from "../../support/commands.js";
import { needs, slow } from "../../support/needs.js";
import { rehearseRestore } from "./stored-cluster.js";

const thsm = fileURLToPath(new URL("../../../programs/thsm.js", import.meta.url));

/** Every field of a JSON value, as a path. The elements of an array share one path. */
function fieldsOf(value: unknown, path = ""): string[] {
  if (typeof value !== "object" || value === null) return [];
  if (Array.isArray(value)) return value.flatMap((one) => fieldsOf(one, `${path}[]`));
  return Object.entries(value).flatMap(([name, one]) => [
    `${path}.${name}`,
    ...fieldsOf(one, `${path}.${name}`),
  ]);
}

for (const release of releases) {
  // In the gate, released-roster.test.ts opens a release between these two.
  needs(release !== releases[0] && release !== previous.version && slow).describe(
    `a cluster that release ${release} created, run by the current release,`,
    function () {
      this.timeout(300_000);
      let dir: string;
      let env: NodeJS.ProcessEnv;
      const kept = (name: string): string => join(dir, "kept", name);
      const read = (name: string): Promise<Buffer> => readFile(kept(name));
      const use = (...args: string[]): Promise<Outcome> => succeedThsm(args, { env });
      const tool = (...args: string[]): Promise<Outcome> =>
        succeed("pkcs11-tool", ["--module", env["THSM_PKCS11_MODULE"] ?? "", ...args], { env });

      before(async () => {
        dir = mkdtempSync(join(tmpdir(), "thsm-released-"));
        await unpack(release, dir, "cluster/client/cluster.toml");
        const up = ["dev", "up", "--detach", "--parties", "3", "--threshold", "2"];
        const flags = ["--json", ...up, "--dir", join(dir, "cluster")];
        const started = await succeedThsm(flags);
        env = { ...process.env, ...(JSON.parse(started.stdout.toString()) as object) };
      });

      after(async () => {
        await runThsm(["dev", "down", "--dir", join(dir, "cluster")]);
        await rm(dir, { recursive: true, force: true, maxRetries: 5 });
      });

      it("keeps its keys, which sign and decrypt as before", async () => {
        for (const key of ["zsk", "ksk", "box"]) {
          const { stdout } = await use("key", "show", key, "--pem");
          expect(stdout, key).to.deep.equal(await read(`${key}.pem`));
        }
        await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
        expect(await read("again")).to.deep.equal(await read("zsk.sig"));

        const keys = JSON.parse((await use("key", "list", "--json")).stdout.toString()) as {
          label: string;
          id: string;
        }[];
        const { id = "" } = keys.find(({ label }) => label === "box") ?? {};
        const oaep = ["--mechanism", "RSA-PKCS-OAEP", "--hash-algorithm", "SHA-1", "--id", id];
        const login = ["--login", "--pin", env["THSM_PIN"] ?? "", "--decrypt"];
        await tool(...login, ...oaep, "-i", kept("cipher"), "-o", kept("opened"));
        expect(await read("opened")).to.deep.equal(await read("plain"));
      });

      it("still has the X.509 certificate that was stored on its token", async () => {
        const wanted = ["--read-object", "--type", "cert", "--label", "kept-cert"];
        await tool(...wanted, "-o", kept("read.der"));
        expect(await read("read.der")).to.deep.equal(await read("cert.der"));
      });

      it("passes the audit of its streams, a bookmark, a checkpoint and two exports", async () => {
        const before = ["--bookmark", kept("bookmark"), "--checkpoint", kept("checkpoint")];
        await use("audit", "verify", ...before);
        await use("audit", "verify", "--offline", kept("export"));
        await use("audit", "import", kept("export-packed"), kept("unpacked"));
      });

      it("can redeal its old keys, which keep their public keys", async () => {
        const redealt = use("key", "redeal", "zsk", "--reason", "upgraded");
        const nodes = join(dir, "cluster", "nodes");
        for (const name of ["n1", "n2"]) await sayAt(join(nodes, name, "node.toml"), "upgraded");
        expect((await redealt).stdout.toString()).to.include("no older share is left");
        expect((await use("key", "show", "zsk", "--pem")).stdout).to.deep.equal(
          await read("zsk.pem"),
        );
        await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
        expect(await read("again")).to.deep.equal(await read("zsk.sig"));
        await use("audit", "verify");
      });

      it("has a roster, and nodes that generate new keys beside the old keys", async () => {
        const members = await readCluster(join(dir, "cluster/nodes/n1/cluster.toml"));
        expect(members.roster?.archiving).to.deep.equal(["auditor"]);
        await use("key", "generate", "--label", "new", "--algorithm", "p256", "--dealerless");
      });

      it("signs again in a session that has paused, which the streams of 0.1.0 refused", async () => {
        const client = await connect({ configFile: env["THSM_CONFIG"] ?? "" });
        try {
          await client.unlock(env["THSM_PIN"] ?? "");
          const { keyId } = (await client.keys("dns")).find(({ label }) => label === "zsk")!;
          const session = await client.openSession("dns", "test");
          // A session reuses its subjects after a second.
          for (const pauseMs of [0, 1500, 1500]) {
            await delay(pauseMs);
            const data = Buffer.alloc(32, pauseMs);
            await session.sign({ keyId, encoding: "pkcs1v15", hash: "sha256", data });
          }
        } finally {
          await client.close();
        }
      });

      it("can refresh its old keys, which then sign, and leave a clean audit log", async () => {
        await use("key", "refresh", "--all");
        await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
        expect(await read("again")).to.deep.equal(await read("zsk.sig"));
        await use("audit", "verify");
      });

      if (release === "0.1.0") return;

      const expectSigning = async (key: string): Promise<void> => {
        const pem = await read(`${key}.pem`);
        expect((await use("key", "show", key, "--pem")).stdout, key).to.deep.equal(pem);
        await use("sign", "--key", key, "-o", kept("again"), kept("message"));
        const hash = key === "ed" ? null : "sha256";
        expect(verify(hash, await read("message"), pem, await read("again")), key).to.equal(true);
      };

      it("has its elliptic, imported, refreshed and redealt keys, which sign", async () => {
        for (const key of ["ksk", "ed", "ec", "imported"]) await expectSigning(key);
      });

      it("has a key that is still restricted to its zone", async () => {
        expect((await use("key", "show", "zoned", "--pem")).stdout).to.deep.equal(
          await read("zoned.pem"),
        );
        const signing = [thsm, "sign", "--key", "zoned", kept("message")];
        const { code, text } = await run(process.execPath, signing, { env });
        expect(code, text).to.equal(2);
        expect(text).to.include("example.com");
      });

      it("has backups that its custodians' keys open", () =>
        rehearseRestore(env, kept(""), kept("backup")));

      it("still prints every JSON field of that release", async () => {
        const commands = await readdir(kept("json"));
        expect(commands).to.have.lengthOf(4);
        for (const command of commands) {
          const then = fieldsOf(JSON.parse((await read(`json/${command}`)).toString()));
          const printed = await runThsm(["--json", ...command.split(" ")], {
            env,
          });
          expect(printed.stdout.length, printed.text).to.be.greaterThan(0);
          const now = new Set(fieldsOf(JSON.parse(printed.stdout.toString())));
          expect(
            [...new Set(then)].filter((field) => !now.has(field)),
            command,
          ).to.deep.equal([]);
        }
      });
    },
  );
}
