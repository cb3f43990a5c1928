/** @module Knot and BIND on a loopback port, each signing small zones with a development cluster's token. */
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { delimiter, join } from "node:path";
import { packageFolder } from "../../src/base/package.js";
import { findProgram } from "../../src/base/process/find-program.js";
import type { TestCluster } from "./dev-cluster.js";
import { run, succeed, type Outcome } from "./run.js";

export const bindFiles: string = join(packageFolder, ".tools/bind/usr");
const libraries = join(
  bindFiles,
  "lib",
  `${process.arch === "arm64" ? "aarch64" : "x86_64"}-linux-gnu`,
);
export const zoneText =
  "@ 1 SOA ns.example. Host.example. 1 3600 600 86400 1\n@ 1 NS ns.example.\nwww 1 A 192.0.2.1\n";

export class SignerProcess {
  readonly dir: string;
  readonly env: NodeJS.ProcessEnv;
  log = "";
  readonly #cluster: TestCluster;
  #child: ChildProcess | undefined;

  constructor(cluster: TestCluster, name: string) {
    [this.#cluster, this.dir, this.env] = [cluster, cluster.path(name), { ...cluster.env }];
  }

  at(name: string): string {
    return join(this.dir, name);
  }

  async put(name: string, text: string, mode = 0o644): Promise<void> {
    await mkdir(this.dir, { recursive: true });
    await writeFile(this.at(name), text, { mode });
  }

  start(program: string, ...parameters: string[]): void {
    const child = spawn(findProgram(program) ?? program, parameters, { env: this.env });
    this.log = "";
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (text) => (this.log += text));
    this.#child = this.#cluster.adopt(child);
  }

  async stop(): Promise<void> {
    if (this.#child?.kill() === true) await once(this.#child, "exit");
  }

  knotc(...words: string[]): Promise<Outcome> {
    return succeed(findProgram("knotc")!, ["-s", this.at("knot.sock"), ...words]);
  }

  keymgr(...words: string[]): Promise<Outcome> {
    return run(findProgram("keymgr")!, ["-D", this.at("keys"), ...words]);
  }

  /** knot.conf has only the server. The keystore, the policies `p` and `disk`, and the template `signed` are in an included file. */
  async configureKnot(
    port: number | undefined,
    zones: string,
    policy = "rrsig-refresh: 7d",
  ): Promise<void> {
    await this.put("z.zone", zoneText);
    await this.put(
      "knot.conf",
      `server:
  rundir: ${this.dir}
  ${port === undefined ? "" : `listen: 127.0.0.1@${port}`}
database:
  storage: ${this.dir}
log:
  - target: stderr
    any: info
include: part
`,
    );
    await this.put(
      "part",
      `keystore:
  - id: hsm
    backend: PKCS11
    config: "pkcs11:token=dns;pin-source=${this.#cluster.dir}/client/pin ${this.#cluster.module}"
submission:
  - id: parent
    timeout: 1
policy:
  - id: disk
  - id: p
    keystore: hsm
    propagation-delay: 1
    ksk-submission: parent
    ${policy}
template:
  - id: default
    storage: ${this.dir}
  - id: signed
    storage: ${this.dir}
    file: z.zone
    zonefile-sync: -1
    dnssec-signing: True
    dnssec-policy: p
zone:
${zones}`,
    );
  }

  /** Returns the PATH on which thsm finds this BIND's named-checkconf. */
  async configureBind(port: number, zones: string, policy = ""): Promise<string> {
    await this.put("z.zone", zoneText);
    await this.put("pin", this.#cluster.pin, 0o600);
    const script = `#!/bin/sh\nLD_LIBRARY_PATH=${libraries} exec ${bindFiles}/bin/named-checkconf "$@"\n`;
    await this.put("named-checkconf", script, 0o755);
    await this.put(
      "openssl.cnf",
      `openssl_conf = i\n[i]\nproviders = p\n[p]\ndefault = d\npkcs11 = k\n[d]\nactivate = 1\n[k]
module = ${libraries}/ossl-modules/pkcs11.so\npkcs11-module-path = ${this.#cluster.module}
pkcs11-module-quirks = no-deinit\nactivate = 1\n`,
    );
    await this.put(
      "named.conf",
      `options { directory "${this.dir}"; pid-file none; session-keyfile none; recursion no; dnssec-validation no; notify no;
  listen-on port ${port} { 127.0.0.1; }; listen-on-v6 { none; }; };
controls { };
key-store "thsm" { pkcs11-uri "pkcs11:token=dns;pin-source=${this.at("pin")}"; };
dnssec-policy "p" { keys { csk key-store "thsm" lifetime unlimited algorithm ecdsap256sha256; }; ${policy} };
${zones}`,
    );
    Object.assign(this.env, { LD_LIBRARY_PATH: libraries, OPENSSL_CONF: this.at("openssl.cnf") });
    return `${this.dir}${delimiter}${process.env["PATH"]}`;
  }
}
