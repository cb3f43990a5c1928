/** @module “A KSK without a guard” in docs/keys/guards.md, followed on a name server and a ceremony host. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { connect, type KeyInfo } from "../../../src/client/index.js";
import { evidenceLogger } from "../../support/evidence.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { failure } from "../../support/errors.js";
import { reservePort } from "../../support/ports.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { addSecondClient, writeSecondConfig } from "../../support/second-client.js";
import { Guide, type Running } from "./guide.js";
import { Machine } from "./machine.js";
import { startSecondDaemon } from "./second-daemon.js";

describe("an offline KSK with keymgr", function () {
  this.timeout(300_000);
  const step = procedure();
  let cluster: TestCluster;
  let nameServer: Machine;
  let atNameServer: Guide;
  let atCeremony: Guide;
  let knotGuide: Guide;
  let knot: Running | undefined;
  let ceremonyConfig: string;
  let port: number;

  before(async () => {
    cluster = await TestCluster.start({
      parties: 3,
      threshold: 2,
      async prepare(created) {
        const pin = (await readFile(join(created.dir, "client", "pin"), "utf8")).trim();
        const folder = await addSecondClient(created, "other", pin);
        await writeSecondConfig(created, folder);
        await writeFile(join(folder, "pin"), pin, { mode: 0o600 });
        ceremonyConfig = join(folder, "client.toml");
      },
    });
    port = await reservePort();
    const changes = {
      "/usr/lib/x86_64-linux-gnu/pkcs11/libthsm-pkcs11.so": cluster.module,
      "token=ksk": "token=other",
      "algorithm: ecdsap256sha256": "algorithm: rsasha256\n    ksk-size: 1024\n    zsk-size: 1024",
      "@53": `@${port}`,
    };
    nameServer = await startHost("name-server", join(cluster.dir, "pkcs11.conf"));
    const ceremonyHost = await startHost("ceremony", await startSecondDaemon(cluster, "other"));
    // Both have the same working directory, which stands for copying the request and the response.
    atNameServer = new Guide("ceremony", cluster, nameServer, changes, "files");
    atCeremony = new Guide("guards", cluster, ceremonyHost, changes, "files");
    knotGuide = new Guide("knot", cluster, nameServer);
  });
  after(async () => {
    await knot?.stop();
    await cluster?.close();
  });

  step("signs a zone that validates with the ceremony host's DS record", async () => {
    await atCeremony.follow("Generate a KSK with keymgr");
    await knotGuide.follow("Create a zone");
    await atNameServer.follow("Configure the name server");
    const server = (knot = await knotGuide.start("Start"));
    await until("Knot takes commands", () => server.said.includes("control, binding"));
    await holdCeremony();
    await expectValidZone();
  });

  step("keeps the zone valid through the next ceremony", async () => {
    await holdCeremony();
    await expectValidZone();
  });

  step("does not let the name server's client list or use the KSK", async () => {
    const ceremony = await connect({ configFile: ceremonyConfig, log: evidenceLogger("client") });
    const ksks = await ceremony.keys("other");
    await ceremony.close();
    expect(ksks).to.have.length(1);
    const [{ keyId }] = ksks as [KeyInfo];
    const client = await cluster.client();
    try {
      const zsks = (await client.keys("dns")).map((key) => key.keyId);
      expect(zsks).to.have.length(2).and.not.include(keyId);
      await failure(() => client.keys("other"), "ERR_UNKNOWN_KEY");
      await failure(() => client.openSession("other", "test"), "ERR_UNKNOWN_KEY");
      const session = await client.openSession("dns", "test");
      const input = { encoding: "pkcs1v15", hash: "sha256", data: new Uint8Array(32) } as const;
      expect(await session.sign({ ...input, keyId: zsks[0] ?? "" })).to.have.length(128);
      await failure(() => session.sign({ ...input, keyId }), "ERR_UNKNOWN_KEY");
    } finally {
      await client.close();
    }
  });

  async function holdCeremony(): Promise<void> {
    await atNameServer.follow("Create a request");
    await atCeremony.follow("Sign the request with keymgr");
    await atNameServer.follow("Import the response");
  }

  async function expectValidZone(): Promise<void> {
    expect(await knotGuide.follow("Verify the signed zone")).to.include("Zone fully signed");
    const ds = await readFile(atCeremony.path("example.com.ds"), "utf8");
    const [, fields, digest] = / DS (\d+ 8 2) (\w+)/.exec(ds) ?? [];
    const anchor = cluster.path("anchor.conf");
    await writeFile(anchor, `trust-anchors { example.com. static-ds ${fields} "${digest}"; };`);
    const server = ["@127.0.0.1", "-p", String(port)];
    const { text } = await cluster.run(
      "delv",
      ...server,
      "-a",
      anchor,
      "+root=example.com",
      "www.example.com",
    );
    expect(text).to.include("; fully validated").and.include("192.0.2.2");
  }

  async function startHost(name: string, conf: string): Promise<Machine> {
    const env = { ...cluster.env, THSM_PKCS11_CONF: conf };
    const host = await Machine.start(cluster.path(name), env, (child) => cluster.adopt(child));
    await host.succeed("mkdir", ["-p", "/etc/knot", "/run/knot", "/var/lib/knot"]);
    await host.succeed("mount", ["-t", "tmpfs", "tmpfs", "/var/lib/knot"]);
    await host.succeed("tee", ["/run/thsm.pin"], { input: cluster.pin });
    return host;
  }
});
