/** @module The commands that protect a node's secrets at rest, with a software TPM. `install/hosts.test.ts` adds systemd's part. */
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import type { HsmClient } from "../../../src/client/index.js";
import { clusterStatus } from "../../../src/health/index.js";
import { sealCredential } from "../../../src/deployment/layouts.js";
import { packageFolder } from "../../../src/base/package.js";
import { waitForNode } from "../../../src/admin/dev/cluster.js";
import { decryptCredential, provideCredential } from "../../../src/admin/seal/tpm-credential.js";
import { Conversion } from "../../../src/node/index.js";
import { nodeProgram, TestCluster, thsmProgram } from "../../support/dev-cluster.js";
import { installed, needs } from "../../support/needs.js";
import { run } from "../../support/run.js";
import { startTpm, type SoftwareTpm } from "../../support/software-tpm.js";
import { procedure } from "../../support/steps.js";
import { Needles } from "../../support/needles.js";
import { startServing } from "../../support/new-nodes.js";

describe("a node", function () {
  this.timeout(180_000);
  let cluster: TestCluster;

  before(async () => {
    // With three nodes, every ECDSA signature needs n1.
    cluster = await TestCluster.start({ parties: 3, threshold: 2, daemon: false });
  });
  after(() => cluster.close());

  needs(...["swtpm", "tpm2_clear", "systemd-creds"].map(installed)).describe(
    "whose secret is sealed to its TPM with thsm node seal",
    () => {
      const step = procedure();
      let client: HsmClient, tpm: SoftwareTpm;
      let config: string, data: string, credential: string, command: string, paper: string;
      const keyIds: string[] = [];
      const { PATH } = process.env;

      before(async () => {
        client = await cluster.client();
        for (const algorithm of ["p256", "ed25519"] as const)
          keyIds.push(
            (await client.generateKey({ token: "dns", label: algorithm, algorithm })).keyId,
          );
        tpm = await startTpm(cluster.path("tpm"));
        cluster.adopt(tpm.process);
        for (const env of [cluster.env, process.env]) Object.assign(env, tpm.env);
        [config, data] = ["node.toml", "data"].map((name) =>
          join(cluster.dir, "nodes/n1", name),
        ) as [string, string];
        credential = join(cluster.dir, "nodes/n1/credential");
        command = `systemd-creds decrypt --name=thsm-seal ${credential} -`;
        paper = mkdtempSync("/dev/shm/thsm-paper-");
        await provideCredential(credential);
      });
      after(async () => {
        for (const name of Object.keys(tpm.env)) delete process.env[name];
        process.env["PATH"] = PATH;
        rmSync(paper, { recursive: true });
        await client.close();
      });

      const seal = (...flags: string[]) =>
        cluster.thsm("node", "seal", "--config", config, ...flags);
      const check = () => cluster.run(process.execPath, nodeProgram, "--check", "--config", config);

      async function restartAndSign(): Promise<void> {
        await cluster.processes.stop("n1");
        await cluster.startNode("n1");
        await waitForNode(cluster.dir, "n1");
        const session = await client.openSession("dns", "test");
        await session.sign({ keyId: keyIds[0]!, encoding: "ecdsa", data: Buffer.alloc(32, 1) });
        await session.close();
      }

      step(
        "is not sealed if sealing could lose its shares, or leave the recovery passphrase on its disk",
        async () => {
          const secret = readFileSync(join(data, "secret"));
          const out = (name: string): string[] => ["--recovery-out", join(paper, name)];
          const refuses = async (reason: string, ...flags: string[]): Promise<void> => {
            const { code, text } = await seal(...flags);
            expect([code, text.includes(reason)], text).to.deep.equal([2, true]);
          };
          await refuses("is in use by process", "--command", command, ...out("running"));
          await cluster.processes.stop("n1");
          await refuses("no terminal can show", "--command", command);
          await refuses("in memory", "--command", command, "--recovery-out", join(data, "code"));
          expect(readdirSync(paper)).to.not.include("running");
          writeFileSync(join(paper, "earlier"), "a passphrase");
          await refuses("ERR_CONFLICT", "--command", command, ...out("earlier"));
          await refuses("two different keys", "--command", "head -c 32 /dev/urandom", ...out("a"));
          await refuses("contains the key", "--command", `echo ${"7".repeat(40)}`, ...out("a"));
          await refuses(
            "neither hexadecimal nor base64",
            "--command",
            `cat ${config}`,
            ...out("a"),
          );
          await refuses("has 6 bytes", "--command", "echo hello", ...out("a"));
          await refuses("needs root, and a node that systemd runs", ...out("a"));
          expect(readFileSync(join(data, "secret")).equals(secret)).to.equal(true);
          writeFileSync(join(data, "secret"), Buffer.alloc(32));
          await refuses("does not open all its shares", "--command", command, ...out("a"));
          writeFileSync(join(data, "secret"), secret);
        },
      );

      step("stays unsealed if the administrator mistypes the recovery passphrase", async () => {
        const line = `"${process.execPath}" "${thsmProgram}" node seal --config ${config} --command '${command}'`;
        const { text } = await run("script", ["-qec", line, "/dev/null"], {
          env: cluster.env,
          input: `${"0".repeat(30)}\n`,
        });
        expect(text)
          .to.match(/recovery passphrase of node n1: (\w{5}-){5}\w{5}/)
          .and.include("the passphrases differ");
        expect(readFileSync(join(data, "secret"))).to.have.length(32);
      });

      step("is sealed with one command, and then signs and refreshes its keys", async () => {
        const { code, text } = await seal(
          "--command",
          command,
          "--recovery-out",
          join(paper, "first"),
        );
        expect(code, text).to.equal(0);
        expect(text).to.include("thsm key refresh --all");
        await restartAndSign();
        expect((await cluster.thsm("key", "refresh", keyIds[1]!)).code).to.equal(0);
        expect((await check()).text).to.include("2 key shares verified");
        expect((await seal("--check", "--recovery-source", join(paper, "first"))).code).to.equal(0);
        expect((await cluster.thsm("doctor", join(cluster.dir, "nodes/n1"))).text).not.to.include(
          "NODE_DATA",
        );
      });

      step("is shown as sealed, beside nodes that are not", async () => {
        for (const isQuick of [true, false]) {
          const { nodes, findings } = await clusterStatus(
            join(cluster.dir, "operator/operator.toml"),
            { isQuick },
          );
          expect(nodes.map(({ isSealed }) => isSealed)).to.deep.equal([true, false, false]);
          const mixed = findings.filter(({ code }) => code === "sealing-mixed");
          expect(mixed.map(({ node }) => node)).to.deep.equal(["n2", "n3"]);
        }
      });

      step("yields no share from a copy of its disk on another machine", async () => {
        const [copy, other] = [cluster.path("copy"), await startTpm(cluster.path("other-tpm"))];
        cluster.adopt(other.process);
        cpSync(cluster.dir, copy, {
          recursive: true,
          filter: (path) => !/\.sock$|\/nats/.test(path),
        });
        const stolen = ["--check", "--config", join(copy, "nodes/n1/node.toml")];
        const here = await run(process.execPath, [nodeProgram, ...stolen], { env: cluster.env });
        expect(here.text, "with the node's own TPM").to.include("2 key shares verified");
        const { text } = await run(process.execPath, [nodeProgram, ...stolen], {
          env: { ...cluster.env, ...other.env },
        });
        expect(text).to.include("cannot unseal");
        const key = Buffer.from(await decryptCredential(credential));
        const code = readFileSync(join(paper, "first"), "utf8").trim();
        const needles = new Needles([
          { name: "key", bytes: key },
          { name: "code", bytes: Buffer.from(code), isText: true },
          { name: "code", bytes: Buffer.from(code.replaceAll("-", "")), isText: true },
        ]);
        writeFileSync(join(copy, "nodes/n1/data/planted"), JSON.stringify({ key, code }));
        const leaks = readdirSync(copy, { recursive: true, withFileTypes: true })
          .filter((file) => file.isFile())
          .flatMap(({ parentPath, name }) =>
            needles.find(readFileSync(join(parentPath, name))).map((one) => `${name}: ${one}`),
          );
        expect(leaks).to.deep.equal(["planted: code", "planted: key"]);
      });

      step("starts after an update of firmware and kernel", async () => {
        for (const register of Array(16).keys())
          expect(
            (await cluster.run("tpm2_pcrextend", `${register}:sha256=${"ab".repeat(32)}`)).code,
          ).to.equal(0);
        await restartAndSign();
      });

      step("can be recovered with its recovery passphrase after the TPM was cleared", async () => {
        const unit = readFileSync(
          join(packageFolder, "packaging/systemd/thsm-seal-check@.service"),
          "utf8",
        );
        const [, line = ""] = /^ExecStart=(.*)$/m.exec(unit) ?? [];
        const hourlyTest = () =>
          cluster.run("sh", "-c", line.replace(sealCredential("%i"), credential));
        const { code: tested, stdout: printed } = await hourlyTest();
        expect([tested, printed.length], "it must discard the key").to.deep.equal([0, 0]);
        expect((await cluster.run("tpm2_clear")).code).to.equal(0);
        expect((await hourlyTest()).code).to.equal(1);
        await cluster.processes.stop("n1");
        expect((await check()).text).to.include("The shares are intact");
        expect((await cluster.thsm("doctor", join(cluster.dir, "nodes/n1"))).text).to.include(
          "thsm node seal --recover",
        );
        const older = readFileSync(join(data, "secret"));
        await provideCredential(credential);
        expect(
          readdirSync(join(credential, "..")).filter((name) => name.endsWith(".old")),
        ).to.have.length(1);
        const { code, text } = await seal(
          "--recovery-source",
          join(paper, "first"),
          "--recovery-out",
          join(paper, "second"),
        );
        expect(code, text).to.equal(0);
        expect((await seal("--check", "--recovery-source", join(paper, "first"))).text).to.include(
          "ERR_WRONG_PIN",
        );
        const present = readFileSync(join(data, "secret"));
        writeFileSync(join(data, "secret"), older);
        expect((await seal("--off", "--recovery-source", join(paper, "first"))).text).to.include(
          "does not open all its shares",
        );
        writeFileSync(join(data, "secret"), present);
        await restartAndSign();
      });

      step(
        "can take its sealing key from a systemd credential instead, and can go back to an unsealed secret",
        async () => {
          await cluster.processes.stop("n1");
          writeFileSync(join(paper, "thsm-seal"), await decryptCredential(credential));
          for (const env of [cluster.env, process.env]) env["CREDENTIALS_DIRECTORY"] = paper;
          try {
            expect((await seal("--tpm", "--recovery-out", join(paper, "third"))).text).to.include(
              "sealed by its credential",
            );
            await restartAndSign();
          } finally {
            for (const env of [cluster.env, process.env]) delete env["CREDENTIALS_DIRECTORY"];
          }
          expect((await check()).text).to.include("0 key shares verified, 2 sealed");
          await cluster.processes.stop("n1");
          expect((await seal("--off", "--recovery-source", join(paper, "third"))).code).to.equal(0);
          expect(existsSync(join(data, "secret.next"))).to.equal(false);
          await restartAndSign();
          expect((await cluster.thsm("audit", "verify")).code).to.equal(0);
        },
      );
    },
  );

  // The simulator interrupts the move, and node-identity.test.ts has new nodes.
  describe("whose identity thsm node move-identity moves", () => {
    const nodes = ["n1", "n2", "n3"];
    const step = procedure();
    const at = (node: string, ...names: string[]): string =>
      join(cluster.dir, "nodes", node, ...names);
    const old = (node: string, ...names: string[]): string => cluster.path("old", node, ...names);
    const move = (node: string) =>
      cluster.thsm("node", "move-identity", "--config", at(node, "node.toml"));
    const forAll = (action: (node: string) => Promise<unknown>) => Promise.all(nodes.map(action));
    const sign = () =>
      cluster.thsmJson(
        "sign",
        "--key",
        "key",
        "-o",
        cluster.path("signature"),
        at("n1", "cluster.toml"),
      );
    const secretsOf = (node: string): string[] =>
      readdirSync(at(node)).filter((name) =>
        /^(identity\.json|n1\.identity|login\.nk|key\.pem)$/.test(name),
      );

    before(async () => {
      // It needs every node.
      await cluster.thsmJson("key", "generate", "--label", "key", "--algorithm", "p256");
    });

    step(
      "changes nothing on a running node, or with a data directory that is not the node's own",
      async () => {
        expect((await move("n1")).text).to.include("is in use by process");
        await forAll((node) => cluster.processes.stop(node));
        for (const node of nodes) cpSync(at(node), old(node), { recursive: true });
        const config = readFileSync(at("n1", "node.toml"), "utf8");
        // A node that has started without its volume has a secret, and with NATS also a history.
        const [offline, online] = [cluster.path("offline"), cluster.path("online")];
        await Conversion.create(offline);
        cpSync(at("n1", "data"), online, { recursive: true });
        rmSync(join(online, "keys"), { recursive: true });
        for (const dataDir of [at("n2", "data"), cluster.path("unmounted"), offline, online]) {
          writeFileSync(
            at("n1", "node.toml"),
            config.replace(/^dataDir.*/m, `dataDir = "${dataDir}"`),
          );
          const { code, text } = await move("n1");
          expect(code, text).to.equal(2);
        }
        writeFileSync(at("n1", "node.toml"), config);
        expect(secretsOf("n1")).to.include.members(["identity.json", "login.nk"]);
      },
    );

    step(
      "leaves no secret in the configuration directory, and warns about earlier copies",
      async () => {
        for (const node of nodes) {
          const { code, text } = await move(node);
          expect(code, text).to.equal(0);
          expect(text).to.include("stay valid until you replace the node");
          expect(secretsOf(node)).to.deep.equal([]);
        }
      },
    );

    step(
      "loses no identity if every data directory is reverted to the time before the move",
      async () => {
        for (const node of nodes) {
          rmSync(at(node, "data"), { recursive: true });
          cpSync(old(node, "data"), at(node, "data"), {
            recursive: true,
            preserveTimestamps: true,
          });
          expect(existsSync(at(node, "data", "login.nk"))).to.equal(false);
        }
        await forAll((node) => startServing(cluster, node));
        await sign();
      },
    );

    step(
      "repairs a node whose node.toml was reverted, and erases keys that were put back",
      async () => {
        await cluster.processes.stop("n1");
        cpSync(old("n1", "node.toml"), at("n1", "node.toml"));
        const { text } = await cluster.run(
          process.execPath,
          nodeProgram,
          "--config",
          at("n1", "node.toml"),
        );
        expect(text).to.include("run thsm node move-identity again");
        expect((await move("n1")).code).to.equal(0);
        cpSync(old("n1", "identity.json"), at("n1", "identity.json"));
        cpSync(old("n1", "identity.json"), at("n1", "n1.identity"));
        cpSync(old("n2", "login.nk"), at("n1", "login.nk"));
        expect((await move("n1")).code).to.equal(0);
        expect(secretsOf("n1"), "another member's file stays").to.deep.equal(["login.nk"]);
        await startServing(cluster, "n1");
        await sign();
      },
    );
  });
});
