/** @module Opens a production cluster that a release has stored, as docs/install/upgrade.md says. Its PINs and keys are examples. */
import { verify } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdtemp, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "chai";
import { findNatsServer } from "../../../src/admin/dev/programs.js";
import { unpack } from "../../released/releases.js";
import { succeedThsm } from "../../support/commands.js";
import { eventually } from "../../support/eventually.js";
import type { Machines } from "../../support/joined-cluster.js";
import { succeed, type Outcome } from "../../support/run.js";

export const nodes: readonly string[] = ["n1", "n2", "n3"];
const codeForm = /type the code ([\da-f ]{49})/;

/** The oldest stored certificates expire in 2029, and their CA in 2036. This keeps their keys, names and extensions. */
async function extendCertificates(machines: Machines): Promise<void> {
  const ca = ["-CA", machines.at("admin/ca/ca.crt"), "-CAkey", machines.at("admin/ca/ca.key")];
  const members = [...nodes, "ns", "aud", "admin/workstation", "admin/provisioner"];
  for (const name of ["s1/tls/server.crt", ...members.map((dir) => `${dir}/cert.pem`)]) {
    const file = machines.at(name);
    const key = file.replace(/crt$/, "key").replace(/cert\.pem$/, "key.pem");
    const x509 = ["x509", "-copy_extensions", "copy"];
    const request = await succeed("openssl", [...x509, "-x509toreq", "-in", file, "-key", key]);
    await succeed("openssl", [...x509, "-req", ...ca, "-days", "825", "-out", file], {
      input: request.stdout,
    });
  }
}

export async function unpackStored(machines: Machines, archive: string): Promise<void> {
  await unpack(archive, machines.at(), "ns/cluster.toml");
  if (/^0\.[34]/.test(archive)) await extendCertificates(machines);
  Object.assign(machines.root.env, {
    THSM_NATS_SERVER: findNatsServer(),
    THSM_PIN: archive < "0.7.0" ? "48291673" : (await readFile(machines.at("pin"), "utf8")).trim(),
    THSM_CONFIG: machines.at("ns/client.toml"),
    THSM_AUDITOR_CONFIG: machines.at("aud/auditor.toml"),
    XDG_STATE_HOME: machines.at("xdg"),
  });
}

export async function startAll(machines: Machines): Promise<void> {
  await machines.start("s1");
  await Promise.all(nodes.map((name) => machines.start(name)));
}

export async function startStored(machines: Machines, archive: string): Promise<void> {
  await unpackStored(machines, archive);
  await startAll(machines);
}

export function upgradeOn(machines: Machines, host: string, ...flags: string[]): Promise<Outcome> {
  return machines.thsm("cluster", "upgrade", "--dir", machines.at(host), ...flags);
}

export async function allowLargeRequests(machines: Machines): Promise<void> {
  // No timer sends the machines' reports here, so the operator checks their releases.
  const blocked = await upgradeOn(machines, "admin", "--yes");
  expect(blocked.text).to.match(/--large-requests \(status does not show release 0.7.0 on .*ns/);
  const change = ["--large-requests", "--dir", machines.at("admin"), "--wait", "0"];
  const proposed = await machines.thsm("cluster", "change", ...change);
  await machines.approve(codeForm.exec(proposed.text)?.[1] ?? expect.fail(proposed.text), nodes);
  await machines.ok("cluster", "change", ...change.slice(0, -2));
  const made = ["--token", "dns", "--label", "large", "--algorithm", "p256"];
  expect(await machines.ok("--json", "key", "generate", ...made)).to.match(/"maxInputs": ?256/);
}

/** Does what `thsm cluster upgrade` prints on each host, until no host has a step left. `skipsLarge` leaves that step to a later test. */
export async function finishUpgrade(machines: Machines, skipsLarge = false): Promise<void> {
  await machines.ok("audit", "archive", "--now");
  const skipped = skipsLarge ? ["--skip", "largeRequests"] : [];
  const hosts = ["admin", "ns", ...nodes, "s1"];
  const flags = ["--yes", "--accept", "automaticBackups,stayUnlocked", "--wait", "0"];
  for (const host of hosts) {
    const { code, text } = await upgradeOn(machines, host, ...flags);
    expect(code, text).to.be.oneOf([0, 3]);
    const [, proposal] = codeForm.exec(text) ?? [];
    if (proposal !== undefined) await machines.approve(proposal, nodes);
    const movesIdentity = text.includes("run thsm node move-identity");
    if (movesIdentity) {
      await machines.stop(host);
      await machines.ok("node", "move-identity", "--config", machines.at(host, "node.toml"));
    }
    // The client runs no daemon here.
    if (movesIdentity || (text.includes("systemctl restart") && host !== "ns"))
      await machines.start(host);
  }
  await machines.status(/^SIGNING WORKS; nodes: 3 of 3/);
  if (!skipsLarge) await allowLargeRequests(machines);
  for (const host of [...hosts, "aud"]) {
    const { code, text } = await upgradeOn(machines, host, "--dry-run", ...skipped);
    expect(code, text).to.equal(0);
  }
}

/** `hash` is null for Ed25519. */
export async function expectSigning(
  machines: Machines,
  key: string,
  hash: string | null,
): Promise<void> {
  const kept = (name: string): string => machines.at("kept", name);
  const hashing = hash === null ? [] : ["--hash", hash];
  await machines.ok("sign", "--key", key, ...hashing, "-o", kept("again"), kept("message"));
  const [message, pem] = [await readFile(kept("message")), await readFile(kept(`${key}.pem`))];
  expect(verify(hash, message, pem, await readFile(kept("again"))), key).to.equal(true);
}

/** Opens the backups of the keys that the client has held. */
export function rehearseRestore(
  env: NodeJS.ProcessEnv,
  kept: string,
  backups: string,
): Promise<void> {
  return withCustodians(env, kept, ["restore", "--rehearse", backups]);
}

/** Opens the backups of the keys p256 and p384, which a rehearsal leaves alone if the nodes have generated them. */
export async function exportBackups(machines: Machines): Promise<void> {
  const out = join(await mkdtemp(machines.at("exported-")), "keys");
  const keys = ["--zone", "example.com", "--ksk", "p256", "--zsk", "p384", "--out", out];
  const words = ["export", ...keys, machines.at("ns-state/backup")];
  await withCustodians(machines.root.env, machines.at("kept"), words);
  expect((await readdir(out)).filter((name) => name.endsWith(".private"))).to.have.length(2);
}

/** Runs a command of `thsm backup`, which two custodians answer. Their files are in `kept`. */
async function withCustodians(
  env: NodeJS.ProcessEnv,
  kept: string,
  words: readonly string[],
): Promise<void> {
  const exchange = await mkdtemp(join(kept, "exchange-"));
  let screen = "";
  const onScreen = (text: string): void => void (screen += text);
  const command = succeedThsm(["backup", ...words, "--exchange", exchange], { env, onScreen });
  const approve = async (): Promise<void> => {
    const fingerprint = await eventually(
      "the fingerprint",
      () => /fingerprint (.+)\n/.exec(screen)?.[1],
    );
    const [request = ""] = (await readdir(exchange)).filter((name) => name.endsWith(".request"));
    for (const name of ["one", "three"]) {
      const [passphrase = ""] = [`${name}.passphrase`, `custodians/${name}.code`]
        .map((file) => join(kept, file))
        .filter((file) => existsSync(file));
      const key = join(kept, `custodians/${name}.custodian.key`);
      const own = ["--key", key, "--passphrase-source", passphrase, "--fingerprint", fingerprint];
      await succeedThsm(["custodian", "approve", ...own, join(exchange, request)], { env });
    }
  };
  await Promise.all([command, approve()]);
}
