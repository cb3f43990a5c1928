/** @module Name servers and zone signers of Debian follow docs/guides, like the programs of programs.test.ts. */
import type { ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { readFileSync } from "node:fs";
import { eventually } from "../../support/eventually.js";
import { reservePort } from "../../support/ports.js";
import { runsAll } from "../../support/slow.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import type { Guide, Running } from "./guide.js";
import { startInstallation, type Installation } from "./installation.js";
import { packaged, row, rowsOf, version } from "./table.js";
import { installed, need, needs, slow } from "../../support/needs.js";

const bindFiles = fileURLToPath(new URL("../../../../.tools/bind", import.meta.url));

describe("Debian's name servers, set up with the cluster as the guides describe:", function () {
  // In test:all, a key of 4096 bits is made: minutes, on a busy machine many.
  this.timeout(runsAll ? 1_800_000 : 300_000);
  let site: Installation;
  let cluster: Installation["cluster"];
  let machine: Installation["machine"];
  let guide: Installation["guide"];
  let activeKeys: Installation["activeKeys"];

  before(async () => {
    site = await startInstallation();
    ({ cluster, machine, guide, activeKeys } = site);
  });
  after(() => site?.close());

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
    step("Knot DNS", knot, "rolls keys with zone-key-rollover and zone-ksk-submitted", async () => {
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
    });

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
          await until("Knot has loaded the zone", () => server.said.includes(`[${zone}.] loaded`));
          const publishedKeys = `knotc zone-read ${zone} @ DNSKEY`;
          const before = await sh(publishedKeys);
          await sh(`sed -i '/algorithm:/a\\  manual: on' ${conf}; knotc reload`);
          const move = guide("move", { "runuser -u knot -- ": "" });
          await move.follow("Keep the same Knot");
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
          await sh("touch /var/lib/knot/keys/keys/other.pem");
          await move.follow("Remove Knot's key files");
          expect(await sh("ls /var/lib/knot/keys/keys")).to.equal("other.pem\n");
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

    /** Follows the guide, and then has Knot replace the ZSK, or the zone's only key. */
    async function moveAndRoll(algorithm: number, zone: string, hasOneKey = false): Promise<void> {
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

      await move.follow("Let Knot roll the keys");
      await until("the service allows rollovers", async () =>
        (await machine.run("knotc", ["conf-read", `policy[${zone}].manual`])).text.includes("off"),
      );
      await knotc("zone-sign", zone);
      expect(logged()).not.to.match(/rollover/);
      if (hasOneKey) {
        await knotc("zone-key-rollover", zone, "ksk");
        await until("Knot waits for the parent", () => /waiting for conf/.test(logged()), 120_000);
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
            new RegExp(`${bits}-bit RSA key... OK\nExtr.*OK.*\n(Sign.*OK\n){3}Deleting key... OK`),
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
