/** @module A new cluster with all its clocks years ahead, that of nats-server included. */
import { verify } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { AgentCluster, programOf } from "../../support/agents.js";
import { compile } from "../../support/compile.js";
import { versionOf } from "../../support/nats-servers.js";
import { installed, needs } from "../../support/needs.js";
import { replacements } from "../../support/replace.js";
import { run, succeed } from "../../support/run.js";
import { procedure } from "../../support/steps.js";
import { Clock } from "../ceremony/clock.js";

const yearSeconds = 365.25 * 86_400;

/** Go programs ignore LD_PRELOAD, so this build has a `time.Now` that adds the seconds in THSM_TEST_AHEAD. */
async function buildServer(dir: string, version: string): Promise<string> {
  const [, toolchain] = /^nats_server_go=(.+)$/m.exec(
    await readFile("packaging/nats-server.pin", "utf8"),
  )!;
  const env = { ...process.env, GOTOOLCHAIN: toolchain };
  const original = (await succeed("go", ["env", "GOROOT"], { env })).stdout.toString().trim();
  // An overlay cannot replace a file of a downloaded toolchain, so this patches a copy.
  const root = join(dir, "go");
  await succeed("sh", ["-ec", 'cp -RL "$0" "$1"; chmod -R u+w "$1"', original, root], {
    timeoutMs: 600_000,
  });
  const patched = join(root, "src/time/time.go");
  const source = (await readFile(patched, "utf8"))
    .replace("import (", '$&\n"syscall"')
    .replace(/func Now\(\) Time \{\n.*\n/, "$&sec += int64(ahead)\n");
  await writeFile(
    patched,
    `${source}var aheadText, _ = syscall.Getenv("THSM_TEST_AHEAD")\nvar ahead, _ = atoi(aheadText)\n`,
  );
  await succeed(
    join(root, "bin/go"),
    ["install", "-trimpath", `github.com/nats-io/nats-server/v2@v${version}`],
    { env: { ...env, GOROOT: root, GOBIN: dir }, timeoutMs: 1_200_000 },
  );
  return join(dir, "nats-server");
}

needs(installed("go")).describe(
  "a cluster that runs for twelve years with no maintenance but certificate renewals",
  function () {
    this.timeout(1_500_000);
    const site = new AgentCluster({ isArchiving: true, servers: 3 });
    const [replace, step] = [replacements(), procedure()];
    const nodes = ["n1", "n2", "n3"];
    const agents = site.servers.map((server) => `agent-${server}`);
    const algorithms = ["ed25519", "p256"];
    const firstCertificates = new Map<string, string>();
    let clock: Clock;
    after(() => site.close());

    const asAlice = (...args: string[]): string[] => [
      ...programOf("thsm"),
      "--config",
      site.path("alice/client.toml"),
      ...args,
    ];
    const thsm = async (...args: string[]): Promise<Buffer> =>
      (await succeed(process.execPath, asAlice(...args))).stdout;
    const status = async (): Promise<string> =>
      (await run(process.execPath, asAlice("status"))).text;
    const logged = (name: string, event: RegExp) =>
      site.until(`${event.source} of ${name}`, () => event.test(site.logs.get(name) ?? ""));

    /** Stops everything, and starts the servers and their agents in that year. */
    async function enter(year: number): Promise<void> {
      for (const name of [...nodes, ...agents, ...site.servers]) await site.stop(name, "SIGTERM");
      site.logs.clear();
      clock.advanceTo(Math.floor(Date.now() / 1000) + year * yearSeconds);
      replace.value(process, "env", {
        ...process.env,
        ...clock.env,
        THSM_TEST_AHEAD: `${year * yearSeconds}`,
      });
      for (const server of site.servers) site.startServer(server);
      await site.until("a leader, which needs the routes", () =>
        site.servers.some((one) =>
          /new stream leader for .*THSM_KEY/.test(site.logs.get(one) ?? ""),
        ),
      );
      for (const server of site.servers) site.startAgent(server);
    }

    async function renewIn(year: number): Promise<void> {
      await enter(year);
      await thsm("cluster", "renew", "--due", "--dir", site.root);
      for (const agent of agents)
        for (const file of ["server", "agent", "route"])
          await logged(agent, new RegExp(`certificate-renewed.*${file}\\.crt`));
    }

    async function generate(year: number): Promise<void> {
      site.startNodes();
      for (const node of nodes) await logged(node, /"serving"/);
      for (const algorithm of algorithms)
        await thsm("key", "generate", "--label", `${algorithm}-${year}`, "--algorithm", algorithm);
      await thsm(
        "audit",
        "archive",
        "--as",
        site.path("aud/auditor.toml"),
        "--archive",
        site.path("archive"),
      );
    }

    async function rollOver(from: number, year: number): Promise<void> {
      await enter(year);
      // The members must be able to connect without any renewal.
      for (const [file, pem] of firstCertificates) await writeFile(file, pem);
      await generate(year);
      const [message, signature] = [site.path("ca/ca.crt"), site.path("signature")];
      for (const algorithm of algorithms) {
        for (const key of [`${algorithm}-${from}`, `${algorithm}-${year}`]) {
          await thsm("sign", "--key", key, "-o", `${signature}-${year}-${key}`, message);
          const pem = await thsm("key", "show", "--pem", key);
          expect(
            verify(
              null,
              await readFile(message),
              pem,
              await readFile(`${signature}-${year}-${key}`),
            ),
            key,
          ).to.equal(true);
        }
        // These clients report no zones, so nothing shows that the key is unused.
        await thsm("key", "destroy", "--force", `${algorithm}-${from}`);
      }
      expect(await status())
        .to.include("SIGNING WORKS")
        .and.include("NATS servers: 3 of 3 work")
        .and.not.match(/WARNING.*(certificate|CA |clock)/);
    }

    step("is installed with all clocks at today's date", async () => {
      await site.install();
      site.binary = await buildServer(site.root, versionOf(site.binary));
      await compile("test/system/ceremony/clock.c", site.path("clock.so"), ["-shared", "-fPIC"]);
      clock = new Clock(site.path("clock.so"), site.path("clock"));
      for (const file of [...nodes, "alice", "aud"].map((name) => site.path(name, "cert.pem")))
        firstCertificates.set(file, await readFile(file, "utf8"));
      await site.start();
      await generate(0);
    });

    step("warns a year before the server's certificate expires", async () => {
      await enter(1.25);
      expect(await status()).to.match(/WARNING certificate of the NATS server .* in 368 days/);
    });

    step("signs and rolls keys after 3 years", async () => {
      await renewIn(2);
      await rollOver(0, 3);
    });

    step("signs and rolls keys after 12 years", async () => {
      for (const year of [4, 6, 8, 10, 11.5]) await renewIn(year);
      await rollOver(3, 12);
    });
  },
);
