/** @module Starts a production cluster that a release has stored. Its PINs and keys are examples. */
import { verify } from "node:crypto";
import { readFile } from "node:fs/promises";
import { expect } from "chai";
import { findNatsServer } from "../../../src/procedures/dev/programs.js";
import { unpack } from "../../released/releases.js";
import type { Machines } from "../../support/joined-cluster.js";
import { succeed } from "../../support/run.js";

export const nodes: readonly string[] = ["n1", "n2", "n3"];

/** The stored certificates expire in 2029, and their CA in 2036. This keeps their keys, names and extensions. */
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

export async function startStored(machines: Machines, release: string): Promise<void> {
  await unpack(`${release}-roster`, machines.at(), "ns/cluster.toml");
  await extendCertificates(machines);
  Object.assign(machines.root.env, {
    THSM_NATS_SERVER: findNatsServer(),
    THSM_PIN: "48291673",
    THSM_CONFIG: machines.at("ns/client.toml"),
    THSM_AUDITOR_CONFIG: machines.at("aud/auditor.toml"),
    XDG_STATE_HOME: machines.at("xdg"),
  });
  await machines.start("s1");
  await Promise.all(nodes.map((name) => machines.start(name)));
}

export async function expectSigning(machines: Machines, key: string, hash: string): Promise<void> {
  const kept = (name: string): string => machines.at("kept", name);
  await machines.ok("sign", "--key", key, "--hash", hash, "-o", kept("again"), kept("message"));
  const [message, pem] = [await readFile(kept("message")), await readFile(kept(`${key}.pem`))];
  expect(verify(hash, message, pem, await readFile(kept("again"))), key).to.equal(true);
}
