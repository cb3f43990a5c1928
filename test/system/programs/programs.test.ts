/**
 * @module Programs that know nothing of us, on a machine that the Debian packages were installed on,
 * against one 2-of-3 cluster. Everything they do is what docs/guides tells to do.
 */
import { spawnSync, type ChildProcess } from "node:child_process";
import { expect } from "chai";
import { userInfo } from "node:os";
import { readFileSync, writeFileSync, existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { reservePort } from "../../support/ports.js";
import { succeed } from "../../support/run.js";
import { fixture, procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { startInstallation, type Installation } from "./installation.js";
import { packaged, row, rowsOf, version } from "./table.js";
import { Guide, type Running } from "./guide.js";
import { installed, need, needs, skipWithout, slow } from "../../support/needs.js";
import { eventually } from "../../support/eventually.js";
import { runsAll } from "../../support/slow.js";
import { findProgram } from "../../../src/base/process/find-program.js";

const bindFiles = fileURLToPath(new URL("../../../../.tools/bind", import.meta.url));

describe("Debian's programs, set up with the cluster as the guides describe:", function () {
  this.timeout(300_000);
  let site: Installation;
  let cluster: Installation["cluster"];
  let machine: Installation["machine"];
  const guide = (name: string, changes: Record<string, string> = {}): Guide =>
    new Guide(name, cluster, machine, changes);

  before(async () => {
    site = await startInstallation();
    ({ cluster, machine } = site);
  });
  after(() => site?.close());

  describe("Threshold HSM's Debian packages", () => {
    const hasGo = spawnSync("go", ["version"]).status === 0;
    const names = [
      "threshold-hsm",
      "threshold-hsm-module",
      ...(hasGo ? ["threshold-hsm-nats"] : []),
    ];

    it("are built, and install without enabling any service", async () => {
      expect(site.packages).to.have.length(names.length);
      const { text } = await machine.succeed("thsm-pkcs11d", ["--check"]);
      expect(text).not.to.contain("BAD");
      await machine.succeed("thsm-node", ["--help"]);
      expect((await machine.succeed("id", ["thsm"])).text).to.contain("(thsm)");
      const enabled = await machine.run("find", ["/etc/systemd", "-name", "thsm*"]);
      expect(enabled.text).to.equal("");
    });

    it("contain every page that their manual links to", async () => {
      const script = `cd /usr/share/doc/threshold-hsm && ls docs/install/install.md &&
        find . -name '*.md' | while read -r page; do
          grep -o '](\\([^):#]*[.]md\\)' "$page" | cut -c 3- | while read -r link; do
            [ -e "$(dirname "$page")/$link" ] || echo "$page links to $link"
          done
        done`;
      expect((await machine.succeed("sh", ["-c", script])).text.trim()).to.equal(
        "docs/install/install.md",
      );
    });

    it("can be removed without deleting the administrator's files", async () => {
      const other = await site.install("purged");
      // A program that has run may have left files that dpkg does not know.
      expect((await other.succeed("thsm-pkcs11d", ["--check"])).text).not.to.contain("BAD");
      const { text } = await other.succeed("dpkg", ["--listfiles", ...names]);
      await other.succeed("dpkg", ["--purge", ...names]);
      // Folders of others stay; one of them, /lib, is a link.
      const left = 'while read -r path; do [ -d "$path" ] || ls -d "$path" 2>/dev/null || :; done';
      const input = `${text}\n`;
      expect(text).to.contain("/usr/bin/thsm\n").and.to.contain("/etc/apparmor.d/abstractions/");
      expect((await other.run("sh", ["-c", left], { input })).text).to.equal("");
      expect((await other.run("test", ["-e", "/usr/lib/threshold-hsm"])).code).to.equal(1);
      await other.succeed("test", ["-e", "/etc/thsm/pkcs11.conf"]);
    });
  });

  describe("Tools", () => {
    const opensc = packaged("opensc");
    const gnutls = version(/p11tool ([\d.]+)/, "p11tool", "--version");

    row("pkcs11-tool", opensc, "passes its own checks with --test", async () => {
      // It tries every key that there is.
      await site.emptyToken();
      expect(await guide("other").follow("Run the self-test")).to.contain("No errors");
    });
    row("p11tool, pkcs11-tool", opensc, "list tokens, mechanisms and objects", async () => {
      const text = await guide("other").follow("Inspect the token");
      expect(text).to.contain("Label: dns").and.to.contain("SHA256-RSA-PKCS");
    });
    row(
      "pkcs11-tool",
      opensc,
      "generates a key pair, signs, verifies and deletes the key",
      async () => {
        const text = await guide("other").follow("Generate a key and sign");
        expect(text).to.contain("Signature is valid").and.to.contain("Verified OK");
      },
    );
    row("pkcs11-tool", opensc, "writes, reads and deletes a certificate", async () => {
      await guide("other").follow("Store a certificate");
    });
    row("pkcs11-tool", opensc, "decrypts with OAEP and PKCS #1 v1.5", async () => {
      await guide("other").follow("Decrypt");
    });
    row("pkcs11-tool", opensc, "works with P-256 and Ed25519 keys", async () => {
      const text = await guide("other").follow("Use P-256 and Ed25519 keys");
      expect(text).to.contain("Verified OK").and.to.contain("Signature Verified Successfully");
    });
    row("p11tool", gnutls, "generates, tests and deletes keys of all kinds", async () => {
      const text = await guide("other").follow("Generate a key with p11tool");
      expect(text.match(/Verifying against public key in the token... ok/g)).to.have.length(3);
    });
  });

  needs(slow).describe("TLS", () => {
    const openssl = version(/OpenSSL ([\w.]+)/, "openssl", "version");
    const gnutls = version(/gnutls-serv ([\d.]+)/, "gnutls-serv", "--version");
    const nginx = version(/nginx\/([\d.]+)/, "nginx", "-v");
    let changes: Record<string, string>;
    const follow = (title: string): Promise<string> => guide("other", changes).follow(title);
    const certificate = fixture(() => follow("Create a self-signed certificate"));

    before(async () => {
      const [one, two, three] = [await reservePort(), await reservePort(), await reservePort()];
      changes = { "8443": String(one), "9443": String(two), "7443": String(three) };
      // The engine finds no key at all on a token that has an Ed25519 key.
      await site.emptyToken();
      await follow("Generate a key");
      await follow("Configure the engine");
    });

    row(
      "OpenSSL with its engine",
      openssl,
      "dgst signs and verifies with PKCS #1 v1.5 and PSS",
      async () => {
        expect(await follow("Sign a file and verify")).to.contain("Verified OK");
      },
    );
    row(
      "OpenSSL with its engine",
      openssl,
      "signs a file and a certificate with ECDSA",
      async () => {
        const text = await follow("Use an ECDSA key");
        expect(text).to.contain("Verified OK").and.to.contain("www-ecdsa.pem: OK");
        expect(text).to.contain("www-p384.pem: OK");
      },
    );
    row(
      "OpenSSL with its engine",
      openssl,
      "req -x509 makes a self-signed certificate",
      async () => {
        expect(await certificate()).to.contain("www.pem: OK");
      },
    );
    row("OpenSSL with its engine", openssl, "req -new makes a certificate request", async () => {
      expect(await follow("Create a certificate request")).to.contain("verify OK");
    });
    row(
      "OpenSSL with its engine",
      openssl,
      "s_server serves TLS 1.2 and 1.3 with a key in the token",
      async () => {
        await serve(
          "Run a TLS server with OpenSSL",
          "Connect with OpenSSL",
          /ACCEPT/,
          /Verification: OK/,
        );
      },
    );
    row("GnuTLS", gnutls, "gnutls-serv serves TLS with a key in the token", async () => {
      const end = "Connect with GnuTLS";
      await serve("Run a TLS server with GnuTLS", end, /IPv4 .*done/, /Handshake was completed/);
    });
    row("nginx with OpenSSL's engine", nginx, "serves HTTPS with a key in the token", async () => {
      await serve("Run nginx", "Connect to nginx", undefined, /signed by three of five/);
    });

    async function serve(
      title: string,
      client: string,
      ready?: RegExp,
      ok?: RegExp,
    ): Promise<void> {
      await certificate();
      const server = await guide("other", changes).start(title);
      try {
        if (ready !== undefined) await until(title, () => ready.test(server.said));
        let said = "";
        await until(`${client}: ${said} ${server.said}`, async () => {
          const { code, text } = await guide("other", changes).attempt(client);
          said = text;
          return code === 0 && (ok?.test(text) ?? true);
        });
      } finally {
        await server.stop();
      }
    }
  });

  needs(slow).describe("SSH", () => {
    const ssh = version(/OpenSSH_(\w[\w.]+)/, "ssh", "-V");
    let port: number;
    const step = rowsOf(procedure());

    before(async () => {
      port = await reservePort();
      // ssh offers every key of the token, and sshd allows six attempts.
      await site.emptyToken();
    });

    step("OpenSSH", ssh, "ssh-keygen -D exports the public half of an RSA key", async () => {
      await guide("other").follow("Authorize an RSA key");
      expect(readFileSync(guide("other").path("authorized_keys"), "utf8")).to.match(
        /^ssh-rsa .* ssh$/m,
      );
    });
    step(
      "OpenSSH",
      ssh,
      "ssh-keygen -D exports the public halves of P-256 and P-384 keys",
      async () => {
        await guide("other").follow("Authorize ECDSA keys");
        expect(readFileSync(guide("other").path("authorized_keys"), "utf8"))
          .to.match(/^ecdsa-sha2-nistp256 .* ssh-ecdsa$/m)
          .and.to.match(/^ecdsa-sha2-nistp384 .* ssh-p384$/m);
      },
    );
    step("OpenSSH", ssh, "ssh logs in with a key in the token", async () => {
      const keys = guide("other");
      await succeed("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", keys.path("host")]);
      const config = `Port ${port}
ListenAddress 127.0.0.1
HostKey ${keys.path("host")}
PidFile none
AuthorizedKeysFile ${keys.path("authorized_keys")}
AllowUsers ${userInfo().username}
PermitRootLogin prohibit-password
PasswordAuthentication no
StrictModes no
UsePAM no
`;
      writeFileSync(keys.path("sshd_config"), config);
      await machine.succeed("mkdir", ["-p", "/run/sshd"]);
      const sshd = findProgram("sshd") ?? "sshd";
      const child = machine.start(sshd, ["-D", "-e", "-f", keys.path("sshd_config")]);
      cluster.adopt(child);
      let said = "";
      child.stderr?.on("data", (chunk: Buffer) => (said += chunk.toString("utf8")));
      await until("sshd listens", () => said.includes("Server listening"));
      const text = await guide("other", { "2222": String(port) }).follow("Log in");
      expect(text).to.contain("logged in");
      expect(said).to.contain("Accepted publickey");
      child.kill();
    });
  });

  describe("BIND", () => {
    it("of Debian 12 fails to use the token, in the way that the BIND guide describes", async function () {
      const release = await machine.run("dnssec-keyfromlabel", ["-V"]);
      skipWithout(this, need(release.text.includes(" 9.18."), "BIND 9.18"));
      const key = ["-a", "RSASHA256", "-l", "pkcs11:token=dns;object=www", "example.com"];
      const { code, text } = await machine.run("dnssec-keyfromlabel", ["-E", "pkcs11", ...key]);
      expect(code).not.to.equal(0);
      expect(text).to.contain("fatal: failed to get key example.com/RSASHA256: no engine");
    });
  });

  // bin/setup does not install it: the build takes minutes.
  needs(installed("step-ca")).describe("step-ca", () => {
    const stepCa = version(/CA\/([\w.-]+)/, "step-ca", "--version");

    row("step-ca", stepCa, "issues a certificate", async () => {
      const ca = guide("other", { "9000": String(await reservePort()) });
      await ca.follow("Create the CA");
      const server = await ca.start("Start the CA");
      try {
        await until("step-ca answers", () => server.said.includes("Serving HTTPS"));
        await ca.follow("Issue a certificate");
      } finally {
        await server.stop();
      }
    });
  });

  // bin/setup installs no JDK.
  needs(slow, installed("java")).describe("Java", () => {
    const java = version(/version "([\w.]+)"/, "java", "-version");
    const step = rowsOf(procedure());

    step("Java SunPKCS11", java, "generates RSA and P-256 keys, signs and verifies", async () => {
      await guide("other").follow("Configure the provider");
      const text = await guide("other").follow("Generate a key, sign and verify");
      expect(text).to.contain("SHA256withRSA true").and.to.contain("SHA512withRSA true");
      expect(text).to.contain("SHA256withECDSA true").and.to.contain("SHA512withECDSA true");
      expect(text).to.contain("SHA384withECDSA true");
    });
    step("Java SunPKCS11", java, "uses the token as a key store with a certificate", async () => {
      const text = await guide("other").follow("Use a key from the key store");
      expect(text).to.contain("java, PrivateKeyEntry").and.to.contain("java-ec, PrivateKeyEntry");
    });
  });

  describe("Name servers", function () {
    // In test:all, a key of 4096 bits is made: minutes, on a busy machine many.
    this.timeout(runsAll ? 1_800_000 : 300_000);
    const activeKeys = (): Promise<string[]> => site.activeKeys();

    // These tests replace system files and BIND, so they get a machine of their own.
    before(async () => {
      await site.emptyToken();
      machine = await site.install("name-server");
    });
    after(() => (machine = site.machine));

    /** Hides the zones and keys that an earlier suite has left with Knot. */
    async function resetKnot(): Promise<void> {
      await machine.succeed("mkdir", ["-p", "/run/knot", "/var/lib/knot"]);
      for (const dir of ["/var/lib/knot", "/etc/knot"])
        await machine.succeed("mount", ["-t", "tmpfs", "tmpfs", dir]);
    }

    // The service would refuse these timers. manual/knot-procedures.test.ts runs it with a fast clock.
    describe("Knot DNS with a handwritten configuration", () => {
      const knot = version(/version ([\d.]+)/, "knotd", "--version");
      const rsa = "algorithm: rsasha256\n    ksk-size: 1024\n    zsk-size: 1024";
      const fast = { "algorithm: ecdsap256sha256": rsa, " 1h": " 1s", "delete-delay: 14d": "" };
      let server: Running;
      let first: string[];
      let foreign: string[];
      let hasTrashBin: boolean;
      const zoneKeys = async (): Promise<string[]> => {
        // Knot 3.6 leaves deleted keys on the token.
        if (hasTrashBin) await machine.succeed("keymgr", ["example.com", "trash-discard", "-"]);
        return (await activeKeys()).filter((key) => !foreign.includes(key));
      };
      const step = rowsOf(procedure());

      before(async () => {
        foreign = await activeKeys();
        hasTrashBin = (await machine.run("keymgr", ["--help"])).text.includes("trash-discard");
        await resetKnot();
        const soon = {
          ": 365d": ": 8s",
          ": 30d": ": 6s",
          "id: parent": "id: parent\n    timeout: 1s",
        };
        const rolling = guide("knot", fast);
        await guide("handwritten", { ...fast, ...soon }).follow("Configure a single signer");
        await rolling.follow("Create a zone");
        server = await rolling.start("Start");
        await until("Knot has signed", () => server.said.includes("successfully signed"), 120_000);
        await until("the first two keys are known", async () => {
          first = await zoneKeys();
          return first.length >= 2;
        });
      });
      after(() => server?.stop());

      step("Knot DNS", knot, "rolls the ZSK and the KSK automatically", async () => {
        // On a busy machine the next one is on its way already.
        expect(first.length).to.be.at.least(2);
        await gone(first);
        await checkZone();
      });
      step(
        "Knot DNS",
        knot,
        "rolls keys with zone-key-rollover and zone-ksk-submitted",
        async () => {
          const told = guide("knot");
          await guide("handwritten", fast).follow("Configure a single signer");
          await machine.succeed("knotc", ["-b", "reload"]);
          await quiet();
          for (const title of ["Roll the ZSK", "Roll the KSK"]) {
            const [said, before] = [server.said.length, await zoneKeys()];
            expect(before).to.have.length(2);
            await told.follow(title);
            if (title === "Roll the KSK") {
              await until("Knot waits for the parent", () => {
                expect(server.said.slice(said)).not.to.contain("ignoring forced");
                return /waiting for conf/.test(server.said.slice(said));
              });
              await machine.succeed("knotc", ["zone-ksk-submitted", "example.com"]);
            }
            await until(`${title} has ended`, async () => {
              const now = await zoneKeys();
              return before.some((key) => !now.includes(key)) && now.length === 2;
            });
          }
          await checkZone();
        },
      );

      step("Knot DNS", knot, "rolls a zone from RSASHA256 to ED25519", async () => {
        await guide("knot").follow("Change the algorithm");
        await until("all keys are of Ed25519", async () => {
          await quiet();
          const keys = ["-c", "/etc/knot/knot.conf", "example.com", "list"];
          const { text } = await machine.succeed("keymgr", keys);
          return text.match(/ED25519/g)?.length === 2;
        });
        await checkZone();
      });

      /** Until no rollover that began under the old configuration is under way. */
      async function quiet(): Promise<void> {
        const keys = async (): Promise<string> =>
          (await machine.succeed("keymgr", ["-c", "/etc/knot/knot.conf", "example.com", "list"]))
            .text;
        await until("two keys are left", async () => {
          if (/waiting for confirmation(?!.*confirmed)/s.test(server.said)) {
            await machine.run("knotc", ["zone-ksk-submitted", "example.com"]);
          }
          // Knot deletes a key from its database first, and from the token afterwards.
          return (await keys()).trim().split("\n").length === 2 && (await zoneKeys()).length === 2;
        });
      }

      async function gone(keys: readonly string[]): Promise<void> {
        await until(
          "the first keys are destroyed",
          async () => !(await zoneKeys()).some((key) => keys.includes(key)),
          120_000,
        );
        expect(server.said).to.not.match(/ (error|warning): \[/);
      }

      async function checkZone(): Promise<void> {
        const text = await guide("knot").follow("Verify the signed zone");
        expect(text).to.contain("Zone fully signed");
      }
    });

    const records = "$TTL 1\n@ SOA ns1 hostmaster 2 1h 15m 1w 1\n@ NS ns1\nns1 A 192.0.2.1";

    describe("A zone that Knot has signed with key files", () => {
      let server: Running;

      before(async () => {
        await resetKnot();
        await guide("handwritten").follow("Configure a single signer");
        await guide("knot").follow("Create a zone");
        server = await guide("knot").start("Start");
        await until("Knot has signed", () => server.said.includes("successfully signed"), 120_000);
      });
      after(() => server?.stop());

      for (const algorithm of ["rsasha256", "ecdsap256sha256"]) {
        needs(algorithm === "rsasha256" && slow).it(
          `can stay on the same Knot that has signed it with ${algorithm} key files`,
          async () => {
            const zone = `${algorithm}.example`;
            const sh = async (script: string): Promise<string> =>
              (await machine.succeed("sh", ["-euc", script])).text;
            const conf = `/etc/knot/${zone}.conf`;
            await sh(`printf '${records}\n' >/var/lib/knot/${zone}.zone
          printf 'policy:\n- id: ${zone}\n  algorithm: ${algorithm}\n' >${conf}
          printf 'zone:\n- domain: ${zone}\n  dnssec-signing: on\n  dnssec-policy: ${zone}\n' >>${conf}
          echo 'include: ${conf}' >>/etc/knot/knot.conf; knotc reload`);
            await until("Knot has loaded the zone", () =>
              server.said.includes(`[${zone}.] loaded`),
            );
            const publishedKeys = `knotc zone-read ${zone} @ DNSKEY`;
            const before = await sh(publishedKeys);
            await sh(`sed -i '/algorithm:/a\\  manual: on' ${conf}; knotc reload`);
            await sh(`THSM_PIN='${cluster.pin}' thsm knot import`);
            await sh(`sed -i 's/manual: on/keystore: hsm/' ${conf}; knotc reload`);
            expect(await sh(`knotc conf-read 'policy[${zone}].keystore'`)).to.contain("= hsm");
            // "Undo the move": without the keystore, Knot signs with its key files again.
            const requests = async (): Promise<number> =>
              (await cluster.thsm("audit", "list")).text.split("\n").length;
            await sh(`sed -i 's/keystore: hsm/manual: off/' ${conf}; knotc -b reload`);
            const signedBefore = await requests();
            await sh(`knotc -b -t 120 zone-sign ${zone}`);
            expect(await requests()).to.equal(signedBefore);
            await sh(`sed -i 's/manual: off/keystore: hsm/' ${conf}; knotc -b reload`);
            await sh("rm /var/lib/knot/keys/keys/*.pem");
            await sh(`knotc -b -t 120 zone-sign ${zone}`);
            const verify = guide("knot", { "example.com": zone });
            expect(await verify.follow("Verify the signed zone")).to.contain("Zone fully signed");
            expect(await sh(publishedKeys)).to.equal(before);
            expect(server.said).not.to.contain(`error: [${zone}.]`);
          },
        );
      }
    });

    describe("A zone that migrates to the cluster", () => {
      const knot = version(/version ([\d.]+)/, "knotd", "--version");
      let server: Running, watch: ChildProcess;

      before(async () => {
        await resetKnot();
        // This Knot also serves the root zone, as the parent of all others.
        const address = `127.0.0.1@${await reservePort()}`;
        await machine.succeed("sh", [
          "-euc",
          `mkdir -p /etc/bind/keys; printf '${records}\n' >/var/lib/knot/root.zone
        printf 'server:\n  rundir: /run/knot\nzone:\n  - domain: .\n    file: root.zone\n' >/etc/knot/knot.conf`,
        ]);
        const own = guide("knot", { "203.0.113.1": `${address} --listen ${address}` });
        await own.follow("Configure");
        await own.follow("Create a zone");
        server = await own.start("Start");
        watch = cluster.adopt(machine.start("thsm", ["knot", "watch", "--interval", "1"]));
        await until("Knot has signed", () => server.said.includes("successfully signed"), 120_000);
      });
      after(async () => {
        watch?.kill();
        await server?.stop();
      });

      /** Signatures last 14 days. */
      async function expectTimeToRepair(zone: string): Promise<void> {
        const days = await eventually("Knot has planned its next signing", async () => {
          const { text } = await machine.succeed("knotc", ["zone-status", zone]);
          return /re-sign: \+(\d+)D/.exec(text)?.[1];
        });
        expect(Number(days)).to.be.at.most(7);
      }

      it("can be added to a Knot that renews its signatures a week before they expire", () =>
        expectTimeToRepair("example.com"));

      /** After a reload, the service changes Knot's configuration in up to two rounds. Knot refuses another reload meanwhile. */
      async function untilServiceRests(): Promise<void> {
        for (const round of [1, 2]) {
          const sinceMs = Date.now();
          await until(`the service has finished round ${round}`, async () => {
            const { text } = await machine.run("cat", ["/var/lib/knot/thsm/status.json"]);
            return Number(/"timeMs": ?(\d+)/.exec(text)?.[1]) > sinceMs;
          });
        }
      }

      /** Follows the guide, and then has Knot replace the ZSK, or the zone's only key. */
      async function moveAndRoll(
        algorithm: number,
        zone: string,
        hasOneKey = false,
      ): Promise<void> {
        // 1031 bits do not fill the first byte of the modulus.
        const bits = algorithm === 8 ? 2048 : 1031;
        const keygen = `dnssec-keygen -q -K /etc/bind/keys -a ${algorithm} -b ${bits}`;
        const script = `${keygen} -f KSK ${zone}; ${hasOneKey ? "" : `${keygen} ${zone}`}
printf '${records}\n' >/var/lib/knot/${zone}.zone`;
        const { text } = await machine.succeed("sh", ["-euc", script]);
        const [ksk = "", zsk = ""] = [...text.matchAll(/\+(\d{5})$/gm)].map(([, tag]) => tag);
        const policy = [
          "propagation-delay: 1s",
          ...(algorithm < 13 ? ["zsk-size: 1024"] : []),
          ...(algorithm === 7 ? ["nsec3: on"] : []),
          ...(hasOneKey ? ["single-type-signing: on"] : []),
        ];
        const oneKey = {
          "zsk=no": "zsk=yes",
          "keymgr example.org import-pkcs11 023456": ":",
        };
        const move = guide("move", {
          ...(hasOneKey ? oneKey : {}),
          "12345": ksk,
          "23456": zsk,
          "example.org": zone,
          "008": String(algorithm).padStart(3, "0"),
          "--expect-tag": `${bits < 2048 ? "--allow-short " : ""}${algorithm <= 7 ? "--allow-sha1 " : ""}--expect-tag`,
          "propagation-delay: 1h": policy.join("\n    "),
        });
        expect(await move.follow("Import the keys")).to.contain(`tag ${Number(ksk)} as a KSK`);
        const logged = (): string =>
          server.said
            .split("\n")
            .filter((line) => line.includes(`[${zone}.]`))
            .join("\n");
        const requireSameDs = async (): Promise<void> => {
          const said = await move.follow("Check that the DS record is unchanged");
          expect(said).to.contain("the DS stays as it is");
        };
        const knotc = (...command: string[]): Promise<unknown> =>
          machine.succeed("knotc", ["-b", ...command]);
        await move.follow("Let Knot sign");
        await until("Knot has loaded the zone", () => logged().includes("] loaded, serial"));
        await requireSameDs();
        await expectTimeToRepair(zone);

        // The policy does not tell algorithms 5 and 7 apart.
        const choice = algorithm <= 7 ? ["--algorithm", String(algorithm)] : [];
        const shown = await cluster.thsm("key", "show", `${zone}-${ksk}`, "--ds", zone, ...choice);
        const parent = readFileSync(move.path("before"), "utf8").replace(" IN ", " ");
        expect(shown.text).to.equal(parent);

        await untilServiceRests();
        await move.follow("Let Knot roll the keys");
        await until("the service allows rollovers", async () =>
          (await machine.run("knotc", ["conf-read", `policy[${zone}].manual`])).text.includes(
            "off",
          ),
        );
        await knotc("zone-sign", zone);
        expect(logged()).not.to.match(/rollover/);
        if (hasOneKey) {
          await knotc("zone-key-rollover", zone, "ksk");
          await until(
            "Knot waits for the parent",
            () => /waiting for conf/.test(logged()),
            120_000,
          );
        } else if (runsAll || algorithm === 13) {
          await knotc("zone-key-rollover", zone, "zsk");
          const isRemoved = new RegExp(`^0${zsk} .* remove=[1-9]`, "m");
          await until(
            "the imported ZSK has left the zone",
            async () => isRemoved.test((await machine.succeed("keymgr", [zone, "list"])).text),
            120_000,
          );
          await knotc("zone-sign", zone);
          await requireSameDs();
        }
        expect(logged()).not.to.match(/algorithm rollover|scheme rollover| error: /);
        const held = await cluster.thsmJson<{ label: string; ends?: string }[]>("key", "list");
        expect(held.find(({ label }) => label === `${zone}-${ksk}`)).to.not.have.property("ends");
        await move.follow("Destroy the copies");
      }

      row("Knot DNS", knot, "signs a zone with keys imported from BIND's key files", () =>
        moveAndRoll(8, "example.org"),
      );
      for (const algorithm of [5, 7, 10, 13, 15]) {
        needs(algorithm !== 13 && slow).it(
          `keeps the KSK of algorithm ${algorithm} through the first rollover`,
          () => moveAndRoll(algorithm, `a${algorithm}.example`),
        );
      }
      needs(slow).it(
        "keeps its single combined signing key until the parent has the successor's DS record",
        () => moveAndRoll(13, "csk.example", true),
      );
    });

    // bin/setup --with-bind unpacks it.
    needs(need(existsSync(bindFiles), "bin/setup --with-bind")).describe("BIND 9.20", () => {
      const bind = async (): Promise<string> =>
        /BIND ([\d.]+)/.exec((await machine.succeed("named", ["-v"])).text)?.[1] ?? "";
      const zone = "$TTL 1h\n@ SOA ns1 hostmaster 1 1h 15m 1w 1h\n@ NS ns1\nns1 A 192.0.2.1\n";
      const privateFiles = async (): Promise<string> =>
        (await machine.run("sh", ["-c", "cat /var/cache/bind/K*.private"])).text;

      before(async () => {
        const copy =
          'cp -R "$1/usr/sbin/named" /usr/sbin/; cp "$1/usr/bin/dnssec-keyfromlabel" /usr/bin/; cp -R "$1/usr/lib" /usr/';
        await machine.succeed("sh", ["-euc", copy, "sh", bindFiles]);
      });

      async function serve(
        algorithm: string,
        test: (bind: Guide, server: Running) => Promise<void>,
        sections: readonly string[] = [],
      ) {
        const port = await reservePort();
        const own = guide("bind", {
          "port 53": `port ${port}`,
          "-p 53": `-p ${port}`,
          "algorithm ecdsap256sha256": `algorithm ${algorithm}`,
          // BIND labels a key with its zone, its policy and the present second, and fails if two keys share a label.
          'dnssec-policy "threshold"': `dnssec-policy "threshold-${port}"`,
          "chgrp bind": "chgrp root",
          "chown bind": "chown root",
        });
        await machine.succeed("sh", ["-euc", "rm -rf /var/cache/bind; mkdir /var/cache/bind"]);
        await machine.succeed("tee", ["/var/cache/bind/example.com.zone"], { input: zone });
        await own.follow("Configure");
        for (const title of sections) await own.follow(title);
        const server = await own.start("Start");
        try {
          await test(own, server);
        } catch (cause) {
          throw new Error(`named logged: ${server.said}`, { cause });
        } finally {
          await server.stop();
        }
      }

      for (const algorithm of ["rsasha256 2048", "ecdsap256sha256"]) {
        row("BIND", bind, `signs a zone with ${algorithm}`, () =>
          serve(algorithm, async (own) => {
            const isSigned = async (): Promise<boolean> =>
              (await own.attempt("Verify the signed zone")).text.includes("Zone fully signed");
            await until("BIND has signed the zone", isSigned, 120_000);
            const files = await privateFiles();
            expect(files.match(/^Label:/gm)).to.have.length(2);
            expect(files).to.not.match(/^(PrivateKey|PrivateExponent):/m);
          }),
        );
      }

      row("BIND", bind, "signs a zone with P-256 keys that have signing limits", () =>
        serve(
          "ecdsap256sha256",
          async (own) => {
            const isSigned = async (): Promise<boolean> =>
              (await own.attempt("Verify the signed zone")).text.includes("Zone fully signed");
            await until("BIND has signed the zone", isSigned, 120_000);
            // BIND has generated no keys of its own.
            expect((await privateFiles()).match(/^Label:/gm)).to.have.length(2);
          },
          ["Use keys with signing limits"],
        ),
      );

      it("writes Ed25519 keys to disk, as its guide warns", () =>
        serve("ed25519", () =>
          until("a private key is on disk", async () => /^PrivateKey:/m.test(await privateFiles())),
        ));
    });

    needs(slow).describe("PowerDNS", () => {
      const step = rowsOf(procedure());
      for (const [what, title, algorithm] of [
        ["signs a zone with ECDSAP256SHA256", "Generate and assign a key", "ECDSAP256SHA256"],
        ["signs a zone with RSASHA256", "Sign with RSA", "RSASHA256"],
        [
          "signs a zone with a key that has signing limits",
          "Use a key with signing limits",
          "RSASHA256",
        ],
      ] as const) {
        step("PowerDNS", packaged("pdns-server"), what, async () => {
          const port = String(await reservePort());
          const powerdns = guide("powerdns", {
            "5353": port,
            // The key of the previous step.
            "old=1": "old=2",
          });
          await powerdns.follow("Configure a zone");
          expect(await powerdns.follow(title)).to.contain(algorithm);
          const server = await powerdns.start("Run the server");
          try {
            await until("PowerDNS answers", () => server.said.includes("ready to distribute"));
            expect(await powerdns.follow("Verify the signatures")).to.contain("Zone fully signed");
          } finally {
            await server.stop();
          }
        });
      }
    });

    needs(slow, installed("ods-signerd")).describe("OpenDNSSEC", () => {
      const opendnssec = packaged("libhsm-bin");
      const follow = (title: string): Promise<string> => guide("opendnssec").follow(title);
      const zoneStep = procedure();
      const step = rowsOf(zoneStep);

      /** Removes the pid files too: a later call must not hit another process that has got one of the ids. */
      async function killDaemons(): Promise<void> {
        const files = "/run/opendnssec/*.pid";
        await machine.run("sh", ["-c", `kill -9 $(cat ${files}); rm -f ${files}`]);
      }

      /**
       * Whether the daemons end. Once in many times ods-signerd 2.1.12 crashes over its own list of threads then
       * (`janitor_thread_join`), and its handler of crashes waits for a lock that it holds itself. ods-enforcerd has the
       * same list.
       */
      async function stops(hangMs: number): Promise<boolean> {
        let isHanging = false;
        const timer = setTimeout(() => {
          isHanging = true;
          void killDaemons();
        }, hangMs);
        const { code } = await guide("opendnssec").attempt("Stop");
        clearTimeout(timer);
        return !isHanging && code === 0;
      }

      before(async () => {
        await machine.succeed("mkdir", ["-p", "/run/opendnssec"]);
        await follow("Configure");
      });
      // The first of the zone's steps leaves the daemons running.
      after(killDaemons);

      row("OpenDNSSEC", opendnssec, "ods-hsmutil shows the token and lists its keys", async () => {
        expect(await follow("Inspect the token")).to.match(/Token Label: +dns/);
      });
      row(
        "OpenDNSSEC",
        opendnssec,
        "ods-hsmutil generates a key, prints its DNSKEY and removes the key",
        async () => {
          const text = await follow("Generate and remove a key");
          expect(text)
            .to.match(/IN\s+DNSKEY\s+256 3 8/)
            .and.to.match(/IN\s+DNSKEY\s+256 3 13/)
            .and.to.contain("Key remove successful");
        },
      );
      row("OpenDNSSEC", opendnssec, "ods-hsmspeed signs with 8 threads", async () => {
        expect(await follow("Measure the speed")).to.match(/[1-9][\d.]* sig\/s/);
      });
      /** Follows a section that has a zone signed, and the one that looks at the zone. */
      async function signZone(title: string, zone: string): Promise<string> {
        await follow(title);
        const signed = `/var/lib/opendnssec/signed/${zone}`;
        // The enforcer does not wait for a key's generation, so the first file can have only one of the two keys.
        const hasBothKeys = async (): Promise<boolean> => {
          const { text } = await machine.run("cat", [signed]);
          return /RRSIG\s+DNSKEY/.test(text) && /RRSIG\s+SOA/.test(text);
        };
        await until("the KSK and the ZSK have signed the zone", hasBothKeys, 120_000);
        return await guide("opendnssec", { "example.com": zone }).follow("Verify the signed zone");
      }
      step("OpenDNSSEC", opendnssec, "signs a zone with its enforcer and signer", async () => {
        expect(await signZone("Sign a zone", "example.com")).to.contain("Zone fully signed");
      });
      step("OpenDNSSEC", opendnssec, "signs a zone with ECDSAP256SHA256 keys", async () => {
        try {
          const text = await signZone("Sign with ECDSA P-256", "example.net");
          expect(text).to.match(/Zone fully signed:\s+Algorithm: ECDSAP256SHA256/);
          // Stopping takes about five seconds. Only the second attempt can fail the test.
          if (!(await stops(30_000))) {
            await machine.succeed("sh", ["-c", "ods-control start >/dev/null 2>&1"]);
            expect(await stops(60_000)).to.equal(true);
          }
        } finally {
          // Daemons that have detached themselves.
          await killDaemons();
        }
      });
      // A signature that waits in vain takes its half minute, a key of 4096 bits minutes.
      needs(slow).using(zoneStep)(
        "soon stops trying to sign a zone while the cluster is down, and its signer exits on SIGTERM",
        async () => {
          const pidFile = "/run/opendnssec/signerd.pid";
          const lives = async (): Promise<boolean> =>
            (await machine.run("sh", ["-c", `kill -0 $(cat ${pidFile})`])).code === 0;
          // ods-signerd hangs if the signal finds it signing. Its list omits a zone that it is working on.
          const isIdle = async (): Promise<boolean> => {
            const { text } = await machine.run("timeout", ["2", "ods-signer", "queue"]);
            const tasks = [...text.matchAll(/On (.+) I will \[sign\] zone/g)];
            const soon = Date.now() + 10_000;
            return tasks.length === 2 && tasks.every(([, time = ""]) => Date.parse(time) > soon);
          };
          const log = "/run/opendnssec/signerd.log";
          // Version 2.1.12 starts its first thread before it has a key for thread-local data. That thread can overwrite
          // the data of libxml2, and then crashes on exit with any token. The crash handler can hang.
          const hasCrashed = async (): Promise<boolean> => {
            // The stack of the thread that has crashed comes before those of the others.
            const { text } = await machine.run("sed", ["/^Threaddump/q", log]);
            return /xmlResetError|janitor_thread_join/.test(text);
          };
          await machine.succeed("sh", ["-c", `ods-signerd --no-daemon >${log} 2>&1 &`]);
          await until("the signer knows both zones", isIdle, 120_000);
          // Three hundred names, each with records of its own: they cannot wait one after the other.
          const names = 'for i in $(seq 300); do echo "h$i A 192.0.2.3"; done';
          const zone = "/var/lib/opendnssec/unsigned/example.com";
          await machine.succeed("sh", [
            "-c",
            `sed -i 's/ 1 3600/ 2 3600/' ${zone}; (${names}) >>${zone}`,
          ]);
          const nats = (await cluster.processes.find("nats")) ?? expect.fail("no nats-server");
          process.kill(nats, "SIGSTOP");
          try {
            // Only one command: a second would sign the zone again, in a task that the list does not show.
            await machine.run("timeout", ["10", "ods-signer", "sign", "example.com"]);
            await until("the signer waits for the token", async () => !(await isIdle()));
            // The daemon lets signatures wait during the first two minutes of an outage.
            await until("the zone is given up", isIdle, 240_000);
            await machine.succeed("sh", ["-c", `kill -TERM $(cat ${pidFile})`]);
            const hasEnded = async (): Promise<boolean> => !(await lives()) || (await hasCrashed());
            await until("the signer has ended", hasEnded, 30_000).catch(async (cause: unknown) => {
              throw new Error((await machine.run("tail", ["-n", "60", log])).text, { cause });
            });
          } finally {
            process.kill(nats, "SIGCONT");
            await killDaemons();
          }
        },
      );
      rowsOf((title, body) => void needs(slow).it(title, body))(
        "OpenDNSSEC",
        opendnssec,
        "ods-hsmutil test gives the documented results",
        async () => {
          const { text } = await guide("opendnssec").attempt("Run the HSM test");
          for (const bits of [1024, 2048, 4096]) {
            expect(text).to.match(
              new RegExp(
                `${bits}-bit RSA key... OK\nExtr.*OK.*\n(Sign.*OK\n){3}Deleting key... OK`,
              ),
            );
          }
          expect(text)
            .to.match(/ECDSA.*P-256.* OK/)
            .and.to.match(/ED25519.* OK/);
        },
      );
      row("OpenDNSSEC", opendnssec, "ods-hsmutil purge removes the token's keys", async () => {
        await cluster.makeKey("to purge", 1024);
        expect(await follow("Empty the token")).to.contain("Purge done");
        expect(await cluster.thsmJson("key", "list")).to.deep.equal([]);
      });
    });
  });
});
