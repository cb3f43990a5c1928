/**
 * @module What was released keeps working. For each release, test/released has an archive of what a small cluster and
 * its users stored (streams, journals, shares, identities, exports, a bookmark, a checkpoint, signatures, backups).
 * PINs and keys in the archives are examples.
 */
import { verify } from "node:crypto";
import { mkdtempSync } from "node:fs";
import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { releases, releasesInGate, unpack } from "../../released/releases.js";
import { eventually } from "../../support/eventually.js";
import { run, succeed, type Outcome } from "../../support/run.js";
import { runThsm, succeedThsm } from "../../support/commands.js";
import { needs, slow } from "../../support/needs.js";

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
  needs(!releasesInGate.includes(release) && slow).describe(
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
        // In the later archives, the key has changed its shares once before.
        const epoch = release === "0.1.0" ? 1 : 2;
        const redealt = use("key", "redeal", "zsk");
        const nodes = join(dir, "cluster", "nodes");
        for (const name of ["n1", "n2"]) {
          const onNode = ["--config", join(nodes, name, "node.toml"), "--json", "node", "approve"];
          const hash = await eventually(`a wish on ${name}`, async () => {
            const shown = JSON.parse((await use(...onNode)).stdout.toString()) as {
              redeals: { hash: string }[];
            };
            return shown.redeals[0]?.hash;
          });
          await use(...onNode, "--yes", hash);
        }
        expect((await redealt).stdout.toString()).to.include(
          `epoch ${epoch}); no older share is left`,
        );
        expect((await use("key", "show", "zsk", "--pem")).stdout).to.deep.equal(
          await read("zsk.pem"),
        );
        await use("sign", "--key", "zsk", "-o", kept("again"), kept("message"));
        expect(await read("again")).to.deep.equal(await read("zsk.sig"));
        await use("audit", "verify");
      });

      it("can generate new keys beside the old keys", async () => {
        await use("key", "generate", "--label", "new", "--bits", "1024");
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

      it("can refresh its old keys", async () => {
        await use("key", "refresh", "ed");
        await expectSigning("ed");
      });

      it("has backups that its custodians' keys open", async () => {
        const exchange = join(dir, "exchange");
        await mkdir(exchange);
        let screen = "";
        const restore = ["key", "restore", "--rehearse", "--exchange", exchange, kept("backup")];
        const onScreen = (text: string): void => void (screen += text);
        const rehearsal = succeedThsm(restore, { env, onScreen });
        const approve = async (): Promise<void> => {
          const fingerprint = await eventually(
            "the fingerprint",
            () => /fingerprint (.+)\n/.exec(screen)?.[1],
          );
          const [request = ""] = (await readdir(exchange)).filter((name) =>
            name.endsWith(".request"),
          );
          for (const name of ["one", "three"]) {
            const key = ["--key", kept(`custodians/${name}.custodian.key`)];
            const code = ["--code-source", kept(`custodians/${name}.code`)];
            const approved = ["--fingerprint", fingerprint, join(exchange, request)];
            await use("custodian", "approve", ...key, ...code, ...approved);
          }
        };
        await Promise.all([rehearsal, approve()]);
      });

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
