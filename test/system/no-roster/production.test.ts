/**
 * @module A cluster made the way docs/install/install.md tells it: every participant's keys in a directory
 * of its own, as on its own host, and only what is public carried between them.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { cp, mkdir, readdir, readFile, rename, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { createCluster, type ClusterFlags } from "../../../src/procedures/cluster/create.js";
import type { Processes } from "../../../src/procedures/dev/processes.js";
import { readPart } from "../../../src/deployment/public-part.js";
import { Authority } from "../../../src/deployment/tls.js";
import { describeError } from "../../../src/errors.js";
import { run, type Outcome } from "../../support/run.js";
import { startNatsServer, type NatsServer } from "../../support/nats-server.js";
import { procedure } from "../../support/steps.js";
import { nodeProgram, TestCluster } from "../../support/dev-cluster.js";
import { sayAt } from "../../support/new-nodes.js";
import { until } from "../../support/until.js";
import { runThsm, succeedThsm } from "../../support/commands.js";
import { Needles } from "../../support/needles.js";

const nodes = ["n1", "n2", "n3"];
const hosts = [...nodes, "alice", "op", "aud", "nats-1"];
const provisionerFolder = join("..", "shared", "cluster", "provisioner");

describe("a cluster whose private keys never leave their hosts", function () {
  this.timeout(240_000);
  // Nothing of it runs: only the directory, and the certainty that all is gone in the end.
  const root = new TestCluster();
  const processes: Processes = root.scratch("run");
  const host = (...parts: string[]): string => root.path("hosts", ...parts);
  const shared = (...parts: string[]): string => root.path("shared", ...parts);
  let server: NatsServer | undefined;
  const step = procedure();

  const thsm = (...parameters: string[]): Promise<Outcome> =>
    runThsm(parameters, {
      env: { ...root.env, THSM_CONFIG: host("alice", "client.toml") },
    });
  const ok = async (...parameters: string[]): Promise<string> => {
    const { code, text } = await thsm(...parameters);
    expect(code, text).to.equal(0);
    return text;
  };

  after(async () => {
    await server?.stop();
    await root.close();
  });

  step("has each host generate its own identity keys", async () => {
    await mkdir(host(), { recursive: true });
    await mkdir(shared());
    await writeFile(root.path("pin"), "48291673-59302784\n", { mode: 0o600 });
    const create = async (name: string): Promise<string> => {
      const role = { n: "node", a: "client", o: "operator" }[name[0] ?? ""] ?? "";
      const real = name === "aud" ? "auditor" : name === "nats-1" ? "server" : role;
      const own = {
        client: ["--pin-source", root.path("pin"), "--recovery-out", root.path("code")],
        server: ["--host", "127.0.0.1"],
      }[real];
      const where = ["--role", real, "--name", name, "--out", host(name)];
      const said = await ok("identity", "create", ...where, ...(own ?? []));
      const [, fingerprint = ""] = /fingerprint: (.+)/.exec(said) ?? [];
      const part = `${name}.public.toml`;
      await cp(host(name, part), shared(part));
      return fingerprint;
    };
    const fingerprints = await Promise.all(hosts.map(create));
    const parts = hosts.map((name) => shared(`${name}.public.toml`));
    const shown = await ok("identity", "show", ...parts);
    for (const one of fingerprints) expect(shown).to.include(one);
    expect((await stat(root.path("code"))).mode & 0o777).to.equal(0o600);
    const again = await thsm(
      "identity",
      "create",
      "--role",
      "node",
      "--name",
      "n1",
      "--out",
      host("n1"),
    );
    expect(again.text).to.match(/is not empty/);
  });

  step("is assembled from the hosts' public files", async () => {
    const parts = hosts.map((name) => shared(`${name}.public.toml`));
    const made = ["--out", shared("cluster"), "--name", "zones", "--threshold", "2"];
    const refused = async (files: string[], flags: Partial<ClusterFlags>): Promise<string> =>
      await createCluster(files, {
        out: shared("cluster"),
        name: "zones",
        token: [{ name: "dns", clients: ["alice"] }],
        port: 4222,
        syncAlways: true,
        ...flags,
      }).then(() => "", describeError);
    const bob = [{ name: "dns", clients: ["bob"] }];
    expect(await refused(parts, { token: bob })).to.match(/no client is named bob/);
    const plain = { server: ["nats://10.0.0.1:4222"] };
    expect(await refused(parts, plain)).to.match(/must use tls:\/\//);
    expect(await refused([...parts, parts[0] ?? ""], {})).to.match(/the name n1 is already in use/);
    expect(await readdir(shared())).not.to.include("cluster");
    const said = await ok("cluster", "create", ...made, "--token", "dns=alice", ...parts);
    expect(said).to.match(/[0-9a-f]{4}( [0-9a-f]{4}){7} {2}node n1/);
    expect((await readdir(shared("cluster"))).toSorted()).to.deep.equal(
      [...hosts, "ca", "plan.toml", "provisioner"].toSorted(),
    );
    for (const name of hosts) await cp(shared("cluster", name), host(name), { recursive: true });
    const cert = new X509Certificate(await readFile(host("n1", "cert.pem")));
    expect(cert.subject).to.equal("CN=n1");
  });

  const natsConfig = async (): Promise<string> =>
    (await readFile(host("nats-1", "server.conf"), "utf8"))
      .replaceAll("/etc/nats", host("nats-1"))
      .replaceAll("/var/lib/nats", host("nats-1", "store"))
      .replace(/^http: .*$/m, "")
      // Debian 12's server refuses to start with it.
      .replace("  sync_interval: always\n", "");

  /** What lies in a member's folder names places of its own machine, which here are below `root`. */
  const settle = async (...names: string[]): Promise<void> => {
    const url = server?.url.replace("nats:", "tls:") ?? "";
    for (const name of names) {
      const file = host(name, "cluster.toml");
      const text = await readFile(file, "utf8");
      await writeFile(file, text.replace(/^servers = .*$/m, `servers = ["${url}"]`));
      for (const entry of await readdir(host(name))) {
        if (!/^(node|client)\.toml$/.test(entry)) continue;
        const path = host(name, entry);
        const own = (await readFile(path, "utf8")).replaceAll(
          /\/var\/lib\/thsm(?:-pkcs11d)?/g,
          host(name, "data"),
        );
        await writeFile(path, own);
      }
    }
  };

  const startNodes = async (...names: string[]): Promise<void> => {
    process.env["THSM_E2E"] = root.root;
    const start = async (name: string): Promise<void> => {
      const starts = async (): Promise<number> =>
        (await readFile(processes.logFile(name), "utf8").catch(() => "")).split('"serving"').length;
      const before = await starts();
      const args = [nodeProgram, "--config", host(name, "node.toml")];
      await processes.start({ name, command: process.execPath, args, env: root.env });
      await until(`${name} serves`, async () => (await starts()) > before);
    };
    await Promise.all(names.map(start));
  };

  step("makes a key and signs with it, over TLS with certificates", async () => {
    server = await startNatsServer({ config: await natsConfig(), dir: root.path("nats") });
    await settle(...nodes, "alice", "aud", provisionerFolder);
    await mkdir(host("alice", "data"), { mode: 0o700 });
    await ok(
      "provision",
      "--dir",
      shared("cluster"),
      "--wait",
      "60",
      "--requests",
      "64MiB",
      "--shares",
      "64MiB",
      "--audit",
      "64MiB",
      "--keys",
      "64MiB",
    );
    await startNodes(...nodes);
    root.env["THSM_PIN"] = "48291673-59302784";
    await ok("key", "generate", "--label", "demo", "--bits", "1024");
    await writeFile(root.path("file"), "to sign");
    await ok(
      "sign",
      "--key",
      "demo",
      "--hash",
      "sha256",
      "-o",
      root.path("sig"),
      root.path("file"),
    );
    const shown = await succeedThsm(["key", "show", "demo", "--pem"], {
      env: { ...root.env, THSM_CONFIG: host("alice", "client.toml") },
    });
    await writeFile(root.path("pub.pem"), shown.stdout);
    const verify = ["dgst", "-sha256", "-verify", root.path("pub.pem"), "-signature"];
    const verified = await run("openssl", [...verify, root.path("sig"), root.path("file")]);
    expect(verified.text).to.include("Verified OK");
    expect(await ok("audit", "verify", "--auditor", host("aud", "auditor.toml"))).to.include(
      "0 findings",
    );
  });

  step("has every private key in one place only", async () => {
    const secrets: { file: string; bytes: Buffer }[] = [];
    const files = await filesBelow(root.root);
    for (const { file, bytes } of files) {
      const text = bytes.toString("latin1");
      const found = [
        ...(text.match(/\bSU[A-Z2-7]{56}\b/g) ?? []),
        ...(/BEGIN PRIVATE KEY-----\n([^-]+)/.exec(text)?.slice(1) ?? []),
        ...(/"secret": "([\w-]+)"/.exec(text)?.slice(1) ?? []),
      ];
      for (const secret of found) secrets.push({ file, bytes: Buffer.from(secret) });
    }
    // Identity, login and TLS of six members, an archiver, two TLS keys of a server; provisioner; CA.
    const made = secrets.filter(({ file }) => !file.includes("/data/"));
    expect(made.length, made.map(({ file }) => file).join("\n")).to.equal(6 * 3 + 1 + 2 + 2 + 1);
    const needles = new Needles(
      secrets.map(({ file, bytes }) => ({ name: file, bytes, isText: true })),
    );
    for (const { file, bytes } of files) {
      const own = secrets.some((one) => one.file === file) ? [file] : [];
      expect(needles.find(bytes), file).to.deep.equal(own);
      if (file.startsWith(shared()) && !/\/(ca|provisioner)\//.test(file)) {
        expect(bytes.toString("latin1"), file).to.not.match(/PRIVATE KEY|\bSU[A-Z2-7]{56}\b/);
      }
    }
  });

  step(
    "warns of member and server certificates that expire soon, until they are renewed",
    async () => {
      const parts = { aud: "cert.pem", "nats-1": join("tls", "server.crt") };
      const ca = new Authority({
        cert: await readFile(shared("cluster", "ca", "ca.crt"), "utf8"),
        key: await readFile(shared("cluster", "ca", "ca.key"), "utf8"),
      });
      for (const [name, file] of Object.entries(parts)) {
        const { tlsRequest = "", hosts: known = [] } = await readPart(
          shared(`${name}.public.toml`),
        );
        const usage = known.length > 0 ? "server" : "member";
        const isByAddress = [...known, ...(known.length > 0 ? ["localhost"] : [])];
        const subject = { name, hosts: isByAddress, usage, validDays: 12 } as const;
        await writeFile(host(name, file), ca.certify(tlsRequest, subject));
      }
      await server?.restart();
      const status = (): Promise<Outcome> => thsm("status", "--as", host("aud", "auditor.toml"));
      const { code, text } = await status();
      expect(code, text).to.equal(3);
      expect(text).to.match(
        /WARNING certificate \S+aud\/cert\.pem expires on \S+, in 11 days: .*thsm cluster renew/,
      );
      expect(text).to.match(
        /WARNING certificate of the NATS server tls:\S+ expires on \S+, in 11 days/,
      );

      const key = await readFile(host("aud", "key.pem"));
      expect(await ok("cluster", "renew", "--dir", shared("cluster"))).to.match(
        /No restart is needed/,
      );
      for (const [name, file] of Object.entries(parts)) {
        await cp(shared("cluster", name, file), host(name, file));
      }
      const renewed = new X509Certificate(await readFile(host("aud", "cert.pem")));
      expect(renewed.checkPrivateKey(createPrivateKey(key))).to.equal(true);
      await server?.restart();
      expect((await status()).text).not.to.match(/certificate/);
    },
  );

  step("can replace a dead node, and add a second client", async () => {
    await processes.stop("n3");
    const made = (role: string, name: string, ...own: string[]): Promise<string> =>
      ok("identity", "create", "--role", role, "--name", name, "--out", host(name), ...own);
    await Promise.all([
      made("node", "n4"),
      made("client", "bob", "--pin-source", root.path("pin")),
    ]);
    const added = ["n4", "bob"].map((name) => host(name, `${name}.public.toml`));
    const change = ["cluster", "change", "--dir", shared("cluster")];
    const before = await readFile(shared("cluster", "plan.toml"), "utf8");
    for (const [wrong, why] of [
      [["--retire", "n9"], /has no node or client named n9/],
      [["--token", "dns=carol"], /no client is named carol/],
      [["--retire", "n1", "--retire", "n2"], /threshold 2 of 1/],
      [[host("nats-1", "nats-1.public.toml")], /cannot add a NATS server/],
      [[host("n1", "n1.public.toml"), "--retire", "n3"], /the name n1 is already in use/],
      [[], /nothing to change/],
    ] as const) {
      expect((await thsm(...change, ...wrong)).text).to.match(why);
    }
    await rename(shared("cluster", "ca"), shared("offline"));
    expect((await thsm(...change, ...added, "--retire", "n3")).text).to.match(
      /ca\.key is missing: restore ca\/ from offline storage/,
    );
    await rename(shared("offline"), shared("cluster", "ca"));
    expect(await readFile(shared("cluster", "plan.toml"), "utf8")).to.equal(before);

    const said = await ok(...change, "--retire", "n3", "--token", "dns=alice,bob", ...added);
    expect(said).to.match(
      /1\. Copy each NATS server's[^]*2\. Run: thsm cluster provision[^]*3\. Copy the contents of n4\/[^]*5\. Copy the contents of bob\//,
    );
    await cp(shared("cluster", "nats-1", "server.conf"), host("nats-1", "server.conf"));
    await writeFile(root.path("nats", "nats-server.conf"), await natsConfig(), { mode: 0o600 });
    await server?.restart();
    for (const name of ["n4", "bob"])
      await cp(shared("cluster", name), host(name), { recursive: true });
    for (const name of ["n1", "n2", "alice"]) {
      await cp(shared("cluster", name, "cluster.toml"), host(name, "cluster.toml"));
    }
    await settle("n1", "n2", "n4", "alice", "bob", provisionerFolder);
    await mkdir(host("bob", "data"), { mode: 0o700 });
    await ok("provision", "--dir", shared("cluster"));
    await Promise.all(["n1", "n2"].map((name) => processes.stop(name)));
    await startNodes("n1", "n2", "n4");
    root.env["THSM_CONFIG"] = host("bob", "client.toml");
    const asBob = (...parameters: string[]): Promise<Outcome> =>
      runThsm(parameters, { env: root.env });
    const key = await asBob("key", "generate", "--label", "newer", "--bits", "1024");
    expect(key.code, key.text).to.equal(0);
    const listed = (await asBob("key", "list")).text;
    expect(listed).to.match(/demo \(without a share: n3, n4\)/);
    expect(listed).to.match(/2-of-3 .* newer$/m);
    const signed = await asBob("sign", "--key", "demo", "-o", root.path("sig"), root.path("file"));
    expect(signed.code, signed.text).to.equal(0);

    const replacing = asBob("node", "replace", "n3", "n4", "--without", "alice");
    for (const name of ["n1", "n2"]) await sayAt(host(name, "node.toml"), "n4 in place of n3");
    const { code, text } = await replacing;
    expect(code, text).to.equal(0);
    expect(text).to.match(
      /"demo" \(\w+\) now signs with 2 of n1, n2, n4 \(epoch 1\); the remaining nodes have erased their older shares; lost nodes never erased theirs \(n3\)/,
    );
    expect((await asBob("key", "list")).text).to.not.include("without a share");
  });
});

/** Leaves out temporary files that a running member renames before they are read. */
async function filesBelow(dir: string): Promise<{ file: string; bytes: Buffer }[]> {
  const files: { file: string; bytes: Buffer }[] = [];
  for (const entry of await readdir(dir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = join(entry.parentPath, entry.name);
    try {
      files.push({ file, bytes: await readFile(file) });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
  return files;
}
