/**
 * @module The Debian packages and their units, on the simulated hosts of tools/hosts. Installing Debian takes minutes
 * and needs root, so this runs only with SLOW=1 as root.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { eventually } from "../../support/eventually.js";
import { succeed } from "../../support/run.js";
import { isSlow } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";

const cwd = fileURLToPath(new URL("../../../../", import.meta.url));
const nodes = ["n1", "n2", "n3"];
const roles: Record<string, string> = {
  nats: "server --host nats.example.net",
  ...Object.fromEntries(nodes.map((name) => [name, "node"])),
  ns: "client --pin-source /root/pin",
  aud: "auditor",
};
const all = [...Object.keys(roles), "admin"];
const extras: Record<string, string> = {
  nats: "/packages/threshold-hsm-nats_*.deb nats-server",
  ns: "/packages/threshold-hsm-module_*.deb knot knot-dnssecutils",
  n1: "nodejs",
};
const services = [
  ["nats", "thsm-nats"],
  ["nats", "thsm-agent"],
  ["n1", "thsm-node@node"],
  ["ns", "thsm-pkcs11d"],
] as const;
const knotConf = `keystore:
  - id: hsm
    backend: pkcs11
    config: "pkcs11:token=dns;pin-value=12345678 $(echo /usr/lib/*/pkcs11/libthsm-pkcs11.so)"
policy:
  - id: hsm
    keystore: hsm
    algorithm: ed25519
zone:
  - domain: example.com
    dnssec-signing: on
    dnssec-policy: hsm`;

if (isSlow && process.geteuid?.() === 0) describe("the packages under systemd", suite);

function suite(this: Mocha.Suite): void {
  this.timeout(1_200_000);
  const step = procedure();
  let dir: string;

  async function hosts(...args: string[]): Promise<string> {
    const env = { THSM_HOSTS: `test-${process.pid}`, ...process.env, THSM_PACKAGES: `${dir}/deb` };
    const { stdout } = await succeed("tools/hosts", args, { cwd, env, timeoutMs: 900_000 });
    return stdout.toString("utf8").trim();
  }
  const on = (host: string, script: string): Promise<string> =>
    hosts("run", host, "bash", "-ec", script);
  const asAdmin = (script: string): Promise<string> =>
    on("admin", `cd ~ada; sudo -u ada ${script}`);
  const until = (host: string, condition: string): Promise<boolean> =>
    eventually(
      `${condition} on ${host}`,
      async () =>
        (await on(host, `if (${condition}) >&2; then echo yes; else sleep 0.5; fi`)) === "yes",
      120_000,
    );
  const logs = (host: string, unit: string, text: string): Promise<boolean> =>
    until(
      host,
      `journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID ${unit}) | grep '${text}'`,
    );

  async function sign(): Promise<void> {
    await until("ns", "knotc zone-read example.com @ RRSIG");
    const zone = "/var/lib/knot/example.com.zone";
    await on("ns", "knotc -b -t 120 zone-sign example.com; knotc -b zone-flush example.com");
    await on("ns", `kzonecheck -d on -o example.com ${zone}`);
  }

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "thsm-hosts-"));
    await succeed("packaging/build-deb", [`${dir}/deb`], { cwd });
    const released = `mkdir "$0/old"; git archive e811f41 | tar -x -C "$0/old"
      cp -R .tools/released/e811f41/dist "$0/old"; "$0/old/packaging/build-deb" "$0/deb/old"`;
    await succeed("bash", ["-ec", released, dir], { cwd });
    await hosts("up", ...all);
  });
  after(async () => {
    // Hosts that were given a name stay, for inspection.
    if (process.env["THSM_HOSTS"] !== undefined) return;
    await hosts("down");
    rmSync(dir, { recursive: true, force: true });
  });

  step(
    "install on bare hosts, over release 0.2.0, and beside Debian's Node.js and nats-server",
    async () => {
      await on("ns", "apt-get install -y /packages/old/*.deb");
      await Promise.all(
        all.map((host) =>
          on(
            host,
            `apt-get install -y /packages/threshold-hsm_*.deb ${extras[host] ?? ""}; thsm join --help`,
          ),
        ),
      );
      expect(await on("n1", "node --version")).to.match(/^v18\./);
      expect(await on("n2", "command -v node || echo none")).to.equal("none");
    },
  );

  step("join a cluster with two commands for each host", async () => {
    await on("ns", "umask 077; echo 12345678 >pin");
    await on("admin", "useradd -m ada; chmod 700 ~ada");
    const parts = await Promise.all(
      Object.entries(roles).map(([name, role]) =>
        on(name, `thsm identity create --name ${name} --role ${role} --line`),
      ),
    );
    const created = await asAdmin(
      `thsm --json cluster create --out my-cluster --name zones --token dns=ns --storage 2GiB --bundles ${parts.join(" ")}`,
    );
    const { code } = JSON.parse(created) as { code: string };
    for (const name of Object.keys(roles)) {
      await hosts("copy", "admin:/home/ada/my-cluster/cluster.bundle", `${name}:`);
      await on(name, `thsm join cluster.bundle --code '${code}'`);
    }
  });

  step("let Knot sign", async () => {
    await on(
      "ns",
      `cat >>/etc/knot/knot.conf <<END\n${knotConf}\nEND
      printf '@ SOA ns1 root 1 1h 15m 1w 1h\\n@ NS ns1\\nns1 A 192.0.2.1\\n' >/var/lib/knot/example.com.zone
      systemctl restart knot`,
    );
    await sign();
  });

  step("confine each service, and restart it after a crash", async () => {
    for (const [host, unit] of services) {
      const pid = await on(host, `systemctl show -P MainPID ${unit}`);
      expect(await on(host, `cat /proc/${pid}/status; findmnt -N ${pid} -no OPTIONS /`), unit)
        .to.match(/^CapBnd:\s0+$/m)
        .and.match(/^NoNewPrivs:\s1$/m)
        .and.match(/^ro,/m);
      await on(host, `kill -9 ${pid}`);
      await until(host, `systemctl show -P MainPID ${unit} | grep -vx -e 0 -e ${pid}`);
    }
    await sign();
  });

  step("sign again after all hosts have crashed", async () => {
    await hosts("kill", ...all);
    await hosts("up", ...all);
    for (const name of nodes) await logs(name, "thsm-node@node", '"serving"');
    await sign();
    for (const [host, unit] of services) await on(host, `systemctl is-active ${unit}`);
  });

  step("archive the audit log", async () => {
    await on("aud", "systemctl is-active thsm-archive.timer; systemctl start thsm-archive");
    expect(await on("aud", "find /var/lib/thsm-archive -name 'manifest*'")).not.to.equal("");
    await on("aud", "runuser -u thsm-auditor -- thsm audit verify");
  });

  step("renew certificates from a user's home directory, and store them", async () => {
    const unit = '"thsm-renew@$(systemd-escape --path ~ada/my-cluster)"';
    await on("admin", `systemctl enable --now ${unit}.timer; systemctl start ${unit}.service`);
    const files = Object.entries({ n1: "/etc/thsm/cert.pem", nats: "/etc/nats/tls/server.crt" });
    for (const [host, file] of files) await on(host, `cp ${file} before`);
    await asAdmin("thsm cluster renew --dir my-cluster");
    for (const [host, file] of files) await until(host, `! cmp ${file} before`);
  });

  step("keep the data when they are purged", async () => {
    await on("nats", "apt-get purge -y threshold-hsm threshold-hsm-nats");
    expect(await on("nats", "pgrep -a -u nats || :")).to.equal("");
    await on(
      "nats",
      "ls /etc/nats/agent.toml /var/lib/nats/jetstream; test ! -e /usr/lib/threshold-hsm",
    );
  });
}
