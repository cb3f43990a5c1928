/** @module The Debian packages and their units on simulated hosts. A healthy cluster must be silent after every step. */
import { expect } from "chai";
import { previous } from "../../released/releases.js";
import {
  allHosts,
  backupDirectory,
  bootableHosts,
  Hosts,
  nodes,
  renewalUnit,
  startKnot,
} from "../../support/hosts.js";
import { installed, needs, releasedBuild, slow } from "../../support/needs.js";
import { procedure, type Step } from "../../support/steps.js";

const previousRelease = previous.commit;
const machine = [bootableHosts(), installed("go")];
const services = [
  ["nats", "thsm-nats"],
  ["nats", "thsm-agent"],
  ["n1", "thsm-node@node"],
  ["ns", "thsm-pkcs11d"],
] as const;

let hosts: Hosts;

function onNewHosts(suite: Mocha.Suite): Step {
  suite.timeout(1_200_000);
  before(async () => {
    hosts = new Hosts();
    await hosts.boot();
  });
  after(() => hosts.close());
  return procedure();
}

async function expectSilence(): Promise<void> {
  const complaints = await hosts.complaints();
  expect(complaints, complaints.join("\n")).to.have.lengthOf(0);
}

async function joinUnattended(command: string): Promise<void> {
  expect(await hosts.onTpmHost("n1", `! ${command} 2>&1`)).to.match(/--recovery-out.*--no-seal/);
  expect(await hosts.on("n1", "systemctl is-active thsm-node@node || :")).to.equal("inactive");
  await hosts.onTpmHost("n1", `${command} --no-seal`);
}

function joinUnsealed(command: string): Promise<string> {
  return hosts.onTpmHost("n2", `${command} --no-seal --recovery-out /dev/shm/paper`);
}

/** A mistyped passphrase neither seals nor starts the node. */
async function joinSealed(command: string): Promise<void> {
  await hosts.addTpm("n3");
  const typing = `(until grep -qs 'from your paper' screen; do sleep 0.2; done; echo ${"A".repeat(30)})`;
  const mistyped = `timeout 300 bash -c "${typing}" | script -qefc "${command}" screen || :`;
  expect(await hosts.onTpmHost("n3", mistyped)).to.include("the passphrases differ");
  expect(await hosts.on("n3", "systemctl is-active thsm-node@node || :")).to.equal("inactive");
  await hosts.onTpmHost("n3", `${command} --recovery-out /dev/shm/paper`);
}

needs(...machine).describe("the Debian packages, on simulated hosts with systemd,", function () {
  const step = onNewHosts(this);
  const slowStep = needs(slow).using(step);

  step("install a cluster with backups on bare hosts", async () => {
    await hosts.install("/packages");
    expect(await hosts.on("n2", "command -v node || echo none")).to.equal("none");
    await hosts.createCluster({ n1: joinUnattended, n2: joinUnsealed, n3: joinSealed });
    await hosts.onTpmHost("n3", "thsm node seal --check");
    await hosts.onTpmHost("n3", "thsm node seal --off --recovery-source /dev/shm/paper");
    await hosts.started();
    // Only a new node is sealed.
    await hosts.onTpmHost("n3", "thsm join cluster.bundle --recovery-out /dev/shm/late");
    for (const host of nodes)
      await hosts.on(host, "! systemctl cat thsm-node@node | grep Credential");
    expect(
      await hosts.on("n2", "ls /usr/share/{man/man1/thsm.1.gz,zsh/*/_thsm,bash*/*/thsm} | wc -l"),
    ).to.equal("3");
    await expectSilence();
    // Each of these exits with 0 only if the host has every feature.
    for (const host of ["n2", "nats", "ns"]) await hosts.on(host, "thsm cluster upgrade --dry-run");
    await hosts.on("n2", "sed -i '/^destroyDelayDays/s/=.*/= 0/' /etc/thsm/node.toml");
    await hosts.on("n2", "echo yes | script -qec 'thsm cluster upgrade' /dev/null");
    await hosts.on("n2", "systemctl restart thsm-node@node");
    await hosts.started();
    // The timer's report may have seen the edited file or the restart.
    await hosts.report(["n2"]);
    expect(await hosts.on("n2", "stat -c %U /etc/thsm/node.toml")).to.equal("thsm-node");
  });

  step(
    "let root write to its own directory on a host where /proc belongs to another user",
    async () => {
      expect(await hosts.on("aud", "stat -c %U /proc")).to.equal("nobody");
      await hosts.on("aud", "mkdir /srv/out; thsm audit report --html /srv/out/report.html");
      expect(await hosts.on("aud", "stat -c %U /srv/out/report.html")).to.equal("root");
    },
  );

  step(
    "need no PKCS#11 module on a client without an application, such as a ceremony host",
    async () => {
      const doctor = (): Promise<string> =>
        hosts.on("ns", 'thsm doctor && echo "exit code 0" || echo "exit code $?"');
      await hosts.on("ns", "dpkg --remove threshold-hsm-module");
      expect(await doctor()).to.match(/^MODULE [^]*exit code 3$/m);
      await hosts.on("ns", "gpasswd --delete knot thsm");
      expect(await doctor()).to.match(/^note: the PKCS#11 module is not installed.*\nexit code 0$/);
      await hosts.on(
        "ns",
        "adduser knot thsm; dpkg --install /packages/threshold-hsm-module_*.deb",
      );
    },
  );

  step("let Knot sign, and back up its keys", async () => {
    await hosts.configureKnot();
    await hosts.sign();
    expect(await hosts.on("ns", "systemctl show -P TimeoutStartUSec knot")).to.equal("infinity");
    expect(await hosts.on("ns", `ls ${backupDirectory}/*.backup | wc -l`)).to.equal("2");
  });

  step("sign after all hosts have crashed, even with Debian's nats-server installed", async () => {
    await hosts.on("nats", "apt-get install -y nats-server");
    await hosts.tool("kill", ...allHosts);
    await hosts.tool("up", ...allHosts);
    expect(await hosts.on("nats", "systemctl show -P ExecMainPID nats-server")).to.equal("0");
    await hosts.started();
    await hosts.sign();
    await expectSilence();
  });

  slowStep(
    "sandbox each service and restart it after a crash, even with Debian's Node.js installed",
    async () => {
      await hosts.on("n1", "apt-get install -y nodejs");
      expect(await hosts.on("n1", "node --version")).to.match(/^v18\./);
      for (const [host, unit] of services) {
        const pid = await hosts.on(host, `systemctl show -P MainPID ${unit}`);
        expect(
          await hosts.on(host, `cat /proc/${pid}/status; findmnt -N ${pid} -no OPTIONS /`),
          unit,
        )
          .to.match(/^CapBnd:\s0+$/m)
          .and.match(/^NoNewPrivs:\s1$/m)
          .and.match(/^ro,/m);
        await hosts.on(host, `kill -9 ${pid}`);
        await hosts.until(host, `systemctl show -P MainPID ${unit} | grep -vx -e 0 -e ${pid}`);
      }
      await hosts.started();
      await hosts.sign();
      await expectSilence();
    },
  );

  slowStep("seal a node to its TPM, and recover it after the TPM was cleared", async () => {
    await hosts.addTpm("n2");
    const seal = (flags: string): Promise<string> =>
      hosts.onTpmHost("n2", `thsm node seal ${flags}`);
    expect(await seal("--recovery-out /dev/shm/first")).to.include("sealed by its credential");
    await hosts.started();
    await seal("--check");
    await hosts.on("n2", "systemctl start thsm-seal-check@node");
    expect(await hosts.on("n2", "thsm doctor")).to.equal("");
    expect(await hosts.on("ns", "thsm status || true")).to.include("node n1 is not sealed");
    await hosts.onTpmHost("n2", "tpm2_clear; ! systemctl start thsm-seal-check@node");
    expect(await hosts.on("n2", "thsm doctor || true")).to.include("the TPM does not decrypt");
    await hosts.on("n2", "! systemctl restart thsm-node@node");
    // At each further start, systemd would use the software TPM beside the recovery, and without a resource manager.
    await hosts.on("n2", "systemctl stop thsm-node@node");
    await seal("--recovery-source /dev/shm/first --recovery-out /dev/shm/second");
    await hosts.started();
    await seal("--off");
    await hosts.on("n2", "! systemctl cat thsm-node@node | grep Credential");
    await hosts.started();
    await hosts.sign();
    await expectSilence();
  });

  slowStep("archive the audit log", async () => {
    await hosts.on("aud", "systemctl is-active thsm-archive.timer; systemctl start thsm-archive");
    expect(await hosts.on("aud", "find /var/lib/thsm-archive -name 'manifest*'")).not.to.equal("");
    await hosts.on("aud", "thsm audit verify");
    await expectSilence();
  });

  slowStep(
    "renew TLS certificates from workstation files in a user's home directory, and store the new certificates",
    async () => {
      await hosts.on("admin", `systemctl start ${renewalUnit}.service`);
      const files = Object.entries({ n1: "/etc/thsm/cert.pem", nats: "/etc/nats/tls/server.crt" });
      for (const renew of [
        () => hosts.asAdmin("thsm cluster renew --dir my-cluster"),
        // Root acts as the owner of the cluster's directory.
        () => hosts.on("admin", "thsm cluster renew"),
      ]) {
        for (const [host, file] of files) await hosts.on(host, `cp ${file} before`);
        await renew();
        for (const [host, file] of files) await hosts.until(host, `! cmp ${file} before`);
      }
      expect(await hosts.on("admin", "thsm cluster bundle 2>&1")).not.to.include("warning");
      expect(await hosts.on("admin", "find ~ada/my-cluster ! -user ada")).to.equal("");
      await expectSilence();
    },
  );

  step("show each host's faults and the zone's keys in the operator's status", async () => {
    await hosts.on("n3", "systemctl stop thsm-node@node");
    await hosts.on("n2", "systemctl disable thsm-node@node");
    await hosts.until("aud", "[ $(ls /var/lib/thsm-backup/*.backup | wc -l) = 2 ]");
    await hosts.on("ns", `rm $(ls ${backupDirectory}/*.backup | head -1)`);
    await hosts.on("aud", "rm $(ls /var/lib/thsm-backup/*.backup | head -1)");
    await hosts.report(["n2", "n3", "ns", "aud"]);
    const status = await hosts.asAdmin("thsm status || :");
    expect(status)
      .to.match(/^WARNING node n3 reported .* ago: the node is not running/m)
      .and.match(/^WARNING node n2 reported .* ago: thsm-node@node.service is disabled/m)
      .and.match(/^WARNING key example.com [KZ]SK \d+ .*no machine reports the current backup/m)
      .and.match(/^backup of key example.com [KZ]SK \d+ .*: 2 copies, on aud, ns$/m);
    expect(await hosts.on("n3", "thsm status || :")).to.include("node n2 reported");
    expect(await hosts.on("ns", "thsm key list")).to.match(/\(example.com KSK \d+\)/);
  });

  step("report a zone file that Knot has rejected, which only its journal shows", async () => {
    const file = "/var/lib/knot/example.com.zone";
    const statusAfter = async (edit: string): Promise<string> => {
      await hosts.on("ns", `${edit}; knotc -b zone-reload example.com || :; journalctl --sync`);
      await hosts.report(["ns"]);
      return await hosts.asAdmin("thsm status || :");
    };
    expect(await statusAfter(`echo 'broken NS' >>${file}`)).to.include("example.com has old data");
    expect(await statusAfter(`sed -i '$d; s/hostmaster 1 /hostmaster 100 /' ${file}`)).to.match(
      /^example.com +valid +ns /m,
    );
  });

  step("serve the cluster's metrics from the auditor, and account for KSKs there", async () => {
    await hosts.on("aud", "systemctl is-enabled thsm-monitor");
    await hosts.until(
      "aud",
      `exec 3<>/dev/tcp/127.0.0.1/8053 && printf 'GET /metrics HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n' >&3 &&
      grep -x 'thsm_cluster_node_up{node="n1"} 1' <&3`,
    );
    // This Knot does not listen yet.
    await hosts.until("aud", "thsm audit ksk | grep 'example.com. is unaccounted' || ! sleep 5");
  });

  step("stop reporting a host's fault as soon as thsm join has corrected it", async () => {
    // The timer then waits 20 seconds from its new start.
    await hosts.on("n2", "systemctl stop thsm-report.timer");
    await hosts.on("n2", "thsm join /etc/thsm/cluster.bundle; systemctl stop thsm-report.timer");
    expect(await hosts.asAdmin("thsm status || :")).not.to.include("node n2 reported");
    await hosts.on("n2", "systemctl start thsm-report.timer");
  });

  step("log no failure when systemd stops a running thsm-report service", async () => {
    // A frozen report cannot end before systemd stops it.
    await hosts.until(
      "n2",
      "systemctl start --no-block thsm-report; sleep 0.1; systemctl kill --kill-whom=main -s STOP thsm-report",
    );
    const script = "systemctl stop thsm-report; systemctl show -P Result thsm-report";
    expect(await hosts.on("n2", script)).to.equal("success");
  });

  slowStep(
    "report a frozen daemon, a systemd unit that was changed since its start, a damaged archive and an unsigned zone",
    async () => {
      const warns = (text: string) =>
        hosts.until("admin", `cd ~ada; sudo -u ada thsm status | grep "${text}"`);
      await hosts.on("ns", "systemctl kill -s STOP thsm-pkcs11d.service");
      await warns("has not heard the daemon of client ns");
      await hosts.on(
        "ns",
        `systemctl kill -s CONT thsm-pkcs11d.service
      sed -i 's/dnssec-signing: on/dnssec-signing: off/' /etc/knot/knot.conf`,
      );
      await hosts.on(
        "n1",
        `mkdir /etc/systemd/system/thsm-node@node.service.d; cd $_
      printf '[Service]\\nNice=1\\n' >more.conf; systemctl daemon-reload`,
      );
      // The first segment may have no request. Its file then has 20 bytes, and gzip ignores added zeros.
      await hosts.on("aud", "truncate -s 10 /var/lib/thsm-archive/000001/THSM_REQ.ndjson.gz");
      await hosts.until("aud", "! systemctl start thsm-archive.service");
      // A timer's job has a low priority, so a busy machine can delay it for minutes.
      await hosts.report(["n1"]);
      await hosts.on("aud", "systemctl start thsm-report.service");
      await warns("dnssec-signing is off");
      await warns("changed after thsm-node@node.service");
      await warns("thsm-archive.service has failed");
    },
  );

  step(
    "let root resume signing with a zone's published keys after Knot's database is lost, with the configuration of thsm knot setup",
    async () => {
      // The source and the secondary run beside the signer, whose database is lost.
      const script = String.raw`knotc -b zone-flush example.com +outdir /var/lib/knot/out >/dev/null
      systemctl stop knot; mkdir /srv/{lost,source,secondary}; mv /var/lib/knot/* /srv/lost
      cp /srv/lost/out/*.zone /srv/secondary/example.com.zone
      printf '@ SOA ns1 root 1 1h 15m 1w 1h\n@ NS ns1\nns1 A 192.0.2.1\n' >/srv/source/example.com.zone
      rm /etc/knot/knot.conf
      thsm --json knot setup --listen 127.0.0.1@53011 --peer 127.0.0.1@53012 --source 127.0.0.1@53010 \
        --secondary 127.0.0.1@5301 --secondary 127.0.0.1@5302 --parent 127.0.0.1@5303 --zone example.com \
        --policy comment=thsm-paused`;
      const printed = JSON.parse(await hosts.on("ns", script)) as Record<
        "source" | "secondary",
        string
      >;
      await hosts.on(
        "ns",
        `cp /etc/knot/source.tsig /srv/source; cp /etc/knot/secondaries.tsig /srv/secondary
        ${startKnot("source", "127.0.0.1@53010", printed.source)}
        ${startKnot("secondary", "127.0.0.1@5301", printed.secondary)}
        systemctl start knot`,
      );
      await hosts.until("ns", "knotc -s /srv/source/knot.sock zone-read example.com @ SOA");
      await hosts.until("ns", "{ thsm knot status || :; } | grep -E 'shadow +- +[0-9]'");
      const flags = "--adopt-keys --without secondary2 --without parent --wait 120";
      expect(await hosts.on("ns", `thsm knot takeover ${flags}`)).to.include("has adopted");
      expect(await hosts.on("ns", "find /var/lib/knot ! -user knot")).to.equal("");
      // The report's sandbox must let it find Knot's sockets.
      await hosts.report(["ns"]);
      expect(
        await hosts.on("ns", "find /var/lib -name watched-zones.json -exec cat {} +"),
      ).to.include('"server":"127.0.0.1@53011"');
    },
  );

  slowStep("name the cause of a failed signature", async () => {
    await hosts.on("n2", "systemctl stop thsm-node@node");
    const script = `key=$(thsm key list | head -1 | cut -c 1-32)
      THSM_PIN=48291673-59302784 thsm sign --key $key -o /dev/null /etc/hostname 2>&1 || :`;
    expect(await hosts.on("ns", script)).to.match(/^NODE_AWAY +node n2 /m);
  });

  slowStep("do not let a service keep root's rights through its configuration", async () => {
    const script = `cp -p /etc/thsm/client.toml /etc/thsm/x.toml
      sed -i -e 's|^loginFile.*|loginFile = "none"|' -e 's|^pinAttemptsFile.*|pinAttemptsFile = "/etc/attempts"|' /etc/thsm/x.toml
      thsm --config /etc/thsm/x.toml pin unlock 2>&1 || :
      chmod o+w /etc/thsm /etc/thsm/x.toml; thsm --config /etc/thsm/x.toml pin unlock 2>&1 || :
      chmod o-w /etc/thsm; rm /etc/thsm/x.toml`;
    expect(await hosts.on("ns", script))
      .to.include("Root runs this command as thsm")
      .and.include("root does not use it");
  });

  slowStep("keep the data when they are purged, and let Debian's nats-server start", async () => {
    await hosts.on("nats", "apt-get purge -y threshold-hsm threshold-hsm-nats");
    expect(await hosts.on("nats", "pgrep -a -u nats || :")).to.equal("");
    await hosts.on(
      "nats",
      `ls /etc/nats/agent.toml /var/lib/nats/jetstream; test ! -e /usr/lib/threshold-hsm
      systemctl start nats-server; systemctl is-active nats-server`,
    );
  });
});

needs(...machine, slow, releasedBuild(previousRelease)).describe(
  "the Debian packages of the previous release",
  function () {
    const step = onNewHosts(this);

    step("can be upgraded to this release while the cluster signs", async () => {
      await hosts.buildRelease(previousRelease);
      await hosts.install(`/packages/${previousRelease}`);
      await hosts.createCluster();
      await hosts.configureKnot();
      await hosts.sign();
      await hosts.install("/packages");
      await hosts.sign();
      for (const host of ["n1", "nats", "ns"])
        expect(await hosts.on(host, "thsm doctor || true"), host).to.include("RESTART_NEEDED");
      await hosts.on("ns", "systemctl restart knot");
      for (const node of nodes) {
        await hosts.on(node, "systemctl restart thsm-node@node");
        await hosts.started();
      }
      await hosts.on("nats", "systemctl restart thsm-nats");
      await hosts.started();
      await hosts.sign();
      await hosts.report();
      // The end of eviction needs a current receipt.
      await hosts.on("aud", "systemctl start thsm-archive");
      // Every machine has reported this release, so the workstation proposes largeRequests.
      const proposed = await hosts.on("admin", "thsm cluster upgrade --yes --wait 0 2>&1 || :");
      const [, code] = /type the code ([\da-f ]{49})/.exec(proposed) ?? expect.fail(proposed);
      for (const node of nodes.slice(0, 2)) {
        const approve = `thsm node approve --code '${code}' --confirm`;
        await hosts.on(node, `for i in $(seq 30); do ${approve} && exit; sleep 1; done; exit 1`);
      }
      // The manual and the Ansible role work as root.
      for (const host of ["admin", "nats", "ns", ...nodes])
        await hosts.on(host, "thsm cluster upgrade --yes");
      await hosts.asAdmin("thsm cluster upgrade --yes");
      await hosts.sign();
      await hosts.report();
      expect(await hosts.complaints()).to.deep.equal([]);
    });
  },
);
