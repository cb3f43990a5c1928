/**
 * @module Programs that know nothing of us, on a machine that the Debian packages were installed on,
 * against one 2-of-3 cluster. Everything they do is what docs/guides tells to do.
 * name-servers.test.ts has the programs that sign zones.
 */
import { spawnSync } from "node:child_process";
import { expect } from "chai";
import { userInfo } from "node:os";
import { readFileSync, writeFileSync } from "node:fs";
import { reservePort } from "../../support/ports.js";
import { succeed } from "../../support/run.js";
import { fixture, procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { startInstallation, type Installation } from "./installation.js";
import { packaged, row, rowsOf, version } from "./table.js";
import { installed, need, needs, skipWithout, slow } from "../../support/needs.js";
import { findProgram } from "../../../src/base/process/find-program.js";

describe("Debian's programs, set up with the cluster as the guides describe:", function () {
  this.timeout(300_000);
  let site: Installation;
  let cluster: Installation["cluster"];
  let machine: Installation["machine"];
  let guide: Installation["guide"];

  before(async () => {
    site = await startInstallation();
    ({ cluster, machine, guide } = site);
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
});
