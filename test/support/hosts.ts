/** @module A cluster on the simulated hosts of tools/hosts, installed as docs/install/install.md and docs/keys/backup.md describe. */
import {
  execFileSync,
  spawn,
  spawnSync,
  type ChildProcessWithoutNullStreams,
} from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { packageFolder as cwd } from "../../src/base/package.js";
import { eventually } from "./eventually.js";
import { onFailure, writeLog } from "./evidence.js";
import { need, type Need } from "./needs.js";
import { succeed } from "./run.js";
import { credsWrapper } from "./software-tpm.js";

export const nodes: readonly string[] = ["n1", "n2", "n3"];
const roles: Record<string, string> = {
  nats: "server --host nats.example.net",
  ...Object.fromEntries(nodes.map((name) => [name, "node"])),
  ns: "client --pin-source /root/pin",
  aud: "auditor",
};
export const allHosts: readonly string[] = [...Object.keys(roles), "admin"];
export const renewalUnit = '"thsm-renew@$(systemd-escape --path ~ada/my-cluster)"';
export const backupDirectory = "/var/lib/thsm-pkcs11d/backup";
const extraPackages: Record<string, string> = {
  nats: "./threshold-hsm-nats_*.deb",
  ns: "./threshold-hsm-module_*.deb knot knot-dnssecutils",
};
const custodians = ["anna", "bert", "carla"];
const zoneFile = "/var/lib/knot/example.com.zone";
/** A script that starts another Knot in /srv/NAME, with settings such as those that `thsm knot setup` prints. */
export function startKnot(name: string, listen: string, settings: string): string {
  const dir = `/srv/${name}`;
  const own = settings.replaceAll(/^ {2}- id: (to-sign|signed)$/gm, `$&\n    storage: ${dir}`);
  return `cat >${dir}/knot.conf <<'END'
server:\n  rundir: ${dir}\n  listen: ${listen}\ndatabase:\n  storage: ${dir}\n${own}\nEND
    systemd-run knotd -c ${dir}/knot.conf`;
}

const knotConf = `keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-source=/var/lib/thsm.pin $(echo /usr/lib/*/pkcs11/libthsm-pkcs11.so)"
policy:
  - id: hsm
    keystore: hsm
    algorithm: ed25519
zone:
  - domain: example.com
    dnssec-signing: on
    dnssec-policy: hsm`;
/** The note on the deletion delay only states a setting. */
const complaint = /^(WARNING|exit code|note:(?! a destroyed key can be revived for 7 days))/;
const tpmSocket = "/run/test-tpm";
const tpmDevice = `swtpm:path=${tpmSocket}`;
/** Makes a shell use the software TPM of `addTpm`. */
export const useTpm: string = `export SYSTEMD_TPM2_DEVICE=${tpmDevice} TPM2TOOLS_TCTI=${tpmDevice}`;
const timeoutMs = 1_800_000;

type Join = (command: string) => Promise<unknown>;

export function bootableHosts(): Need {
  const options = { cwd, encoding: "utf8", timeout: timeoutMs } as const;
  const { status, stdout, stderr } = spawnSync("tools/hosts", ["missing"], options);
  if (status !== 0) throw new Error(`tools/hosts missing failed: ${stderr}`);
  return need(stdout === "", stdout.trim());
}

export class Hosts {
  readonly #dir = mkdtempSync(join(tmpdir(), "thsm-hosts-"));
  /** The hosts see this directory as /packages. */
  readonly packages: string = join(this.#dir, "deb");
  #code = "";
  readonly #atExit = (): void => this.close();
  readonly #booted = new Set<string>();
  readonly #forgetJournals = onFailure(() => {
    const options = { cwd, env: this.#env, timeout: 20_000, maxBuffer: 64 << 20 };
    for (const host of this.#booted) {
      const { stdout } = spawnSync("tools/hosts", ["run", host, "journalctl -n 20000"], options);
      writeLog(`host-${host}`, stdout, "w");
    }
  });

  constructor() {
    // An interrupted test runs no hooks, and the hosts are outside its process group.
    process.on("exit", this.#atExit);
  }

  tool(...args: string[]): Promise<string> {
    return this.#tool({}, args);
  }

  get #env(): NodeJS.ProcessEnv {
    return { THSM_HOSTS: `test-${process.pid}`, ...process.env, THSM_PACKAGES: this.packages };
  }

  async #tool(settings: NodeJS.ProcessEnv, args: readonly string[]): Promise<string> {
    if (args[0] === "up") for (const host of args.slice(1)) this.#booted.add(host);
    const env = { ...this.#env, ...settings };
    const { stdout } = await succeed("tools/hosts", args, { cwd, env, timeoutMs });
    return stdout.toString("utf8").trim();
  }

  on(host: string, script: string): Promise<string> {
    return this.tool("run", host, "bash", "-ec", script);
  }

  /** Starts a program whose input stays open. It ends with its host, at the latest. */
  start(host: string, ...command: string[]): ChildProcessWithoutNullStreams {
    return spawn("tools/hosts", ["run", host, ...command], { cwd, env: this.#env });
  }

  /** Copies files and folders of this checkout into a new directory of a host. */
  async copyTo(host: string, directory: string, ...files: string[]): Promise<void> {
    const archive = join(this.#dir, "copy.tar");
    await succeed("tar", ["-c", "--dereference", "-f", archive, ...files], { cwd });
    await this.tool("copy", archive, `${host}:`);
    await this.on(host, `mkdir -p "${directory}"; tar -x --no-same-owner -f copy.tar -C "$_"`);
  }

  asAdmin(command: string): Promise<string> {
    return this.on("admin", `cd ~ada; sudo -u ada ${command}`);
  }

  async until(host: string, condition: string): Promise<void> {
    const script = `if (${condition}) >&2; then echo yes; else sleep 0.5; fi`;
    const isMet = async (): Promise<boolean> => (await this.on(host, script)) === "yes";
    await eventually(`${condition} on ${host}`, isMet, 120_000);
  }

  async build(): Promise<void> {
    await succeed("packaging/build-deb", [this.packages], { cwd, timeoutMs });
  }

  /** n1 has Debian 12, because one set serves both releases. */
  async boot(): Promise<void> {
    await this.build();
    await this.#tool({ THSM_DEBIAN: "12" }, ["up", "n1"]);
    await this.tool("up", ...allHosts);
  }

  /** Builds the packages of a release into /packages/COMMIT. */
  async buildRelease(commit: string): Promise<void> {
    const script = `mkdir "$0/$1"; git archive $1 | tar -x -C "$0/$1"
      cp -R .tools/released/$1/dist "$0/$1"; ln -s "$PWD/.tools" "$0/$1"
      # No test reads that release's manual, and its generator needs other libraries than .tools has.
      { echo '#!/bin/sh'; echo 'install -D /dev/null "$1/index.html"'; } >"$0/$1/tools/site/build"
      "$0/$1/packaging/build-deb" "$0/deb/$1"`;
    await succeed("bash", ["-ec", script, this.#dir, commit], { cwd, timeoutMs });
  }

  close(): void {
    process.off("exit", this.#atExit);
    this.#forgetJournals();
    // Hosts that were given a name stay, for inspection.
    if (process.env["THSM_HOSTS"] !== undefined) return;
    execFileSync("tools/hosts", ["down"], { cwd, env: this.#env, timeout: timeoutMs });
    rmSync(this.#dir, { recursive: true, force: true });
  }

  async install(directory: string): Promise<void> {
    const install = `cd ${directory}; apt-get install -y ./threshold-hsm_*.deb`;
    await Promise.all(
      allHosts.map((host) => this.on(host, `${install} ${extraPackages[host] ?? ""}`)),
    );
  }

  /** `joins` runs the command `thsm join` for the hosts that it names. */
  async createCluster(joins: Record<string, Join> = {}): Promise<void> {
    await this.on("ns", "umask 077; echo 48291673-59302784 >pin");
    await this.on("admin", "useradd -m ada; chmod 700 ~ada");
    const parts = await Promise.all(
      Object.entries(roles).map(([name, role]) =>
        this.on(name, `thsm enroll ${role.replace(/^\w+/, `$& ${name}`)}`),
      ),
    );
    await Promise.all(
      custodians.map((name) => this.asAdmin(`thsm custodian create --name ${name} --out ${name}`)),
    );
    const created = await this.asAdmin(
      `thsm --json cluster new --out my-cluster --name zones --token dns=ns --storage 2GiB --allow-no-spare ${parts.join(" ")} --custodians */*.custodian.toml`,
    );
    this.#code = (JSON.parse(created) as { code: string }).code;
    await this.join("nats");
    await Promise.all([...nodes, "ns", "aud"].map((host) => this.join(host, joins[host])));
    await this.on("admin", `systemctl enable --now ${renewalUnit}.timer`);
    await this.started();
  }

  async join(host: string, run: Join = (command) => this.on(host, command)): Promise<void> {
    await this.tool("copy", "admin:/home/ada/my-cluster/cluster.bundle", `${host}:`);
    await run(`thsm join cluster.bundle --code '${this.#code}'`);
  }

  /** Starts a software TPM, and makes systemd use it. */
  async addTpm(host: string): Promise<void> {
    await this.on(
      host,
      `apt-get install -y --no-install-recommends swtpm tpm2-tools
      echo '${credsWrapper}' | install /dev/stdin /usr/local/bin/systemd-creds
      mkdir -p /var/lib/test-tpm /etc/systemd/system.conf.d
      systemd-run swtpm socket --tpm2 --tpmstate dir=/var/lib/test-tpm --flags not-need-init,startup-clear \\
        --server type=unixio,path=${tpmSocket} --ctrl type=unixio,path=${tpmSocket}.ctrl
      printf '[Manager]\\nManagerEnvironment=SYSTEMD_TPM2_DEVICE=${tpmDevice}\\nDefaultEnvironment=SYSTEMD_TPM2_DEVICE=${tpmDevice} TPM2TOOLS_TCTI=${tpmDevice}\\n' >/etc/systemd/system.conf.d/tpm.conf
      systemctl daemon-reexec`,
    );
    await this.until(host, `test -S ${tpmSocket}`);
  }

  onTpmHost(host: string, script: string): Promise<string> {
    return this.on(host, `${useTpm}; ${script}`);
  }

  async configureKnot(): Promise<void> {
    await this.on(
      "ns",
      `cat >>/etc/knot/knot.conf <<END\n${knotConf}\nEND
      sed -i 's/^server:/&\\n    async-start: on/' /etc/knot/knot.conf
      install -m 640 -g knot pin /var/lib/thsm.pin
      printf '@ SOA ns1 root 1 1h 15m 1w 1h\\n@ NS ns1\\nns1 A 192.0.2.1\\n' >${zoneFile}
      systemctl restart knot`,
    );
  }

  /** Knot signs the zone again, and the result must validate. */
  async sign(): Promise<void> {
    await this.until("ns", "knotc zone-read example.com @ RRSIG");
    await this.on("ns", "knotc -b -t 120 zone-sign example.com; knotc -b zone-flush example.com");
    await this.on("ns", `kzonecheck -d on -o example.com ${zoneFile}`);
  }

  /** Waits until the current process of each service is ready. */
  async started(): Promise<void> {
    const logs = (host: string, unit: string, event: string): Promise<void> =>
      this.until(
        host,
        `journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID ${unit}) | grep '"${event}"'`,
      );
    await logs("nats", "thsm-agent", "server-configured");
    for (const node of nodes) await logs(node, "thsm-node@node", "serving");
    await logs("ns", "thsm-pkcs11d", "connected");
    // A node that outlives its server logs "serving" only once.
    await this.until("aud", "thsm status --as /etc/thsm-auditor/auditor.toml | grep '3 of 3 work'");
  }

  /** Runs what the timers would run within a minute. A run that is in progress may have seen an earlier state. */
  async report(hosts: readonly string[] = allHosts): Promise<void> {
    if (hosts.includes("aud")) {
      await this.on(
        "aud",
        "systemctl is-failed -q thsm-archive || exit 0; systemctl start thsm-archive",
      );
    }
    await Promise.all(hosts.map((host) => this.on(host, "systemctl restart thsm-report")));
  }

  /** Every warning, finding, note and failure of `thsm status` and `thsm doctor`, on every host. */
  async complaints(): Promise<string[]> {
    const found: string[] = [];
    await this.report();
    for (const host of allHosts) {
      const thsm = async (command: string): Promise<string[]> => {
        const end = '2>&1 || echo "exit code $?"';
        const text = await (host === "admin"
          ? this.asAdmin(`thsm ${command} ${end}`)
          : this.on(host, `thsm ${command} ${end}`));
        return text.split("\n").filter(Boolean);
      };
      const status = await thsm("status");
      const isGood =
        status[0]?.startsWith("SIGNING WORKS;") === true &&
        !status.some((line) => complaint.test(line));
      const doctor = await thsm("doctor");
      found.push(...[...(isGood ? [] : status), ...doctor].map((line) => `${host}: ${line}`));
    }
    return found;
  }
}
