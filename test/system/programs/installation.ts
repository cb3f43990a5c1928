/** @module A 2-of-3 cluster, and a machine on which the Debian packages are installed to use it. */
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import type { HsmClient } from "../../../src/client/index.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { succeed } from "../../support/run.js";
import { advisedPin } from "./guide.js";
import { Machine } from "./machine.js";

const buildDeb = fileURLToPath(new URL("../../../../packaging/build-deb", import.meta.url));

export interface Installation {
  readonly cluster: TestCluster;
  readonly machine: Machine;
  /** The files of the Debian packages. */
  readonly packages: readonly string[];
  /** Installs the packages on another machine. */
  readonly install: (name: string) => Promise<Machine>;
  /** Ids of the token's active keys. */
  readonly activeKeys: () => Promise<string[]>;
  /** For programs that try every key of the token. */
  readonly emptyToken: () => Promise<void>;
  /** Fails if the audit finds anything in what the programs have done. */
  readonly close: () => Promise<void>;
}

export async function startInstallation(): Promise<Installation> {
  const cluster = new TestCluster({
    parties: 3,
    threshold: 2,
    pin: advisedPin,
    // What ods-hsmspeed and ods-hsmutil sign with.
    prepare: ({ dir }) => appendFile(`${dir}/client/pkcs11d.toml`, "\nallowSha1 = true\n"),
  });
  try {
    return await installOn(cluster);
  } catch (error) {
    await cluster.close();
    throw error;
  }
}

async function installOn(cluster: TestCluster): Promise<Installation> {
  const [{ stdout }] = await Promise.all([succeed(buildDeb, [cluster.path("deb")]), cluster.up()]);
  const packages = stdout.toString("utf8").trim().split("\n");
  const env = { ...cluster.env };
  for (const name of Object.keys(env)) if (name.startsWith("THSM_P")) delete env[name];
  delete env["THSM_CONFIG"];

  async function install(name: string): Promise<Machine> {
    const machine = await Machine.start(cluster.path(name), env, (child) => cluster.adopt(child));
    await machine.succeed("dpkg", ["--install", ...packages]);
    cpSync(`${cluster.dir}/client`, cluster.path(name, "etc", "thsm"), { recursive: true });
    const conf = readFileSync(`${cluster.dir}/pkcs11.conf`, "utf8");
    writeFileSync(cluster.path(name, "etc", "thsm", "pkcs11.conf"), conf);
    return machine;
  }

  const machine = await install("m");
  const client = await cluster.client();
  const keysOf = async (one: HsmClient): Promise<string[]> =>
    (await one.keys("dns")).map(({ keyId }) => keyId);
  return {
    cluster,
    machine,
    packages,
    install,
    activeKeys: () => keysOf(client),
    async emptyToken() {
      // A new client has read all events, while the other one may be a moment behind.
      const fresh = await cluster.client();
      try {
        await Promise.all((await keysOf(fresh)).map((keyId) => fresh.destroyKey(keyId)));
      } finally {
        await fresh.close();
      }
    },
    async close() {
      try {
        await client.close();
        const { code, text } = await cluster.thsm("audit", "verify");
        expect(code, text).to.equal(0);
      } finally {
        await cluster.close();
      }
    },
  };
}
