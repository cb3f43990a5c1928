/** @module What an operator's status says of the zones that a real Knot or BIND signs, after each report of the name server. */
import { existsSync } from "node:fs";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { pipeline } from "node:stream";
import { expect } from "chai";
import { clusterStatus, type ClusterStatus } from "../../../src/health/index.js";
import { findProgram } from "../../../src/base/process/find-program.js";
import { TestCluster } from "../../support/dev-cluster.js";
import { need, needs } from "../../support/needs.js";
import { reservePort } from "../../support/ports.js";
import { run, succeed } from "../../support/run.js";
import { thsmProgram } from "../../support/commands.js";
import { bindFiles, SignerProcess, zoneText } from "../../support/signers.js";
import { procedure } from "../../support/steps.js";
import { until } from "../../support/until.js";
import { ZoneLab, zoneFile } from "./zone-lab.js";

const signed = (zone: string): string => `  - domain: ${zone}\n    template: signed\n`;
const catalog = "  - domain: cat\n    catalog-role: interpret\n    catalog-template: signed\n";
const members = (serial: number, ...zones: string[]): string =>
  `@ 0 SOA . . ${serial} 9 9 9 0\n@ NS invalid.\nversion TXT "2"\n${zones.map((zone, i) => `m${i}.zones PTR ${zone}.\n`).join("")}`;

describe("in thsm status, the zones of a name server", function () {
  this.timeout(120_000);
  let cluster: TestCluster, status: ClusterStatus;
  const client = (name = ""): string => `${cluster.dir}/client/${name}`;
  const configure = (text: string): Promise<void> => writeFile(client("zones.toml"), text);
  const doctor = (...words: string[]) => cluster.thsm("doctor", ...words, client("client.toml"));

  /** By zone: the cause, or else the state. */
  async function report(PATH = process.env["PATH"]): Promise<Record<string, string>> {
    const words = [thsmProgram, "doctor", "--report", client("client.toml")];
    await succeed(process.execPath, words, { env: { ...cluster.env, PATH } });
    const sentMs = Date.now();
    // An agent takes at most two reports a second.
    await until("the report has arrived", async () => {
      const before = status?.machines?.find(({ role }) => role === "client")?.time;
      status = await clusterStatus(cluster.env["THSM_OPERATOR_CONFIG"]!, { isQuick: true });
      const { time } = status.machines!.find(({ role }) => role === "client")!;
      return time !== before && sentMs > Date.parse(time!);
    });
    return Object.fromEntries(status.zones?.map((one) => [one.zone, one.cause ?? one.state]) ?? []);
  }

  const loaded = (
    signer: SignerProcess,
    count: number,
    line = /\] loaded, serial/g,
  ): Promise<void> =>
    until(`${count} zones`, () => (signer.log.match(line)?.length ?? 0) >= count, 60_000);

  async function destroyKeys(zone: string): Promise<void> {
    for (const { keyId, name } of status.margins)
      if (name?.startsWith(`${zone} `)) await cluster.thsmJson("key", "destroy", keyId, "--force");
  }

  before(async () => {
    cluster = await TestCluster.start({ parties: 3, threshold: 2, destroyDelayDays: 7 });
  });
  after(() => cluster?.close());

  describe("in Knot's included files and catalogs", () => {
    const step = procedure();
    const [both, policy] = [
      signed("a.test") + catalog,
      "rrsig-refresh: 7d\n    single-type-signing: on",
    ];
    const healthy = { "a.test": "valid", "m.test": "valid" };
    let knot: SignerProcess, port: number;
    const start = (): void => knot.start("knotd", "-c", knot.at("knot.conf"));

    before(async () => {
      [knot, port] = [new SignerProcess(cluster, "knot"), await reservePort()];
      await knot.configureKnot(
        port,
        `${both}  - domain: disk.test\n    template: signed\n    dnssec-policy: disk\n`,
        policy,
      );
      await knot.put("cat.zone", members(1, "m.test"));
      await configure(`knot = "${knot.at("knot.conf")}"\n`);
      start();
      await loaded(knot, 4);
    });
    after(() => knot.stop());

    step("are shown as valid, and their keys are named after the zones", async () => {
      expect(await report()).to.deep.equal(healthy);
      expect([status.standing.signing, status.findings.filter(({ zones }) => zones)]).to.deep.equal(
        ["works", []],
      );
      expect(status.margins.map(({ name }) => name).join())
        .to.match(/a\.test CSK \d/)
        .and.match(/m\.test CSK \d/);
      const [{ expires, renewBefore }] = status.zones as [Required<ClusterStatus>["zones"][0]];
      expect(Date.parse(expires!) - Date.parse(renewBefore!)).to.equal(0.85 * 7 * 86_400_000);
    });

    step("are shown as valid if Knot escapes a character of their name", async () => {
      const part = await readFile(knot.at("part"), "utf8");
      await knot.put("part", part.replace(catalog, catalog + signed(String.raw`"a\038b.test"`)));
      await knot.knotc("-b", "reload");
      await loaded(knot, 1, /b\.test\.\] loaded, serial/g);
      expect(await report()).to.deep.equal({ ...healthy, "a_b.test": "valid" });
      await knot.put("part", part);
      await knot.knotc("-b", "reload");
      await doctor("--forget-zone", "a&b.test");
      expect(await report()).to.deep.equal(healthy);
    });

    step(
      "are reported as not having their signatures renewed while Knot has them frozen",
      async () => {
        await knot.knotc("-b", "zone-freeze", "m.test");
        expect(await report()).to.deep.equal({ ...healthy, "m.test": "stalled" });
        expect(status.standing.summary).to.match(/^ZONE m.test IS NOT BEING RENEWED;/);
        await knot.knotc("-b", "zone-thaw", "m.test");
      },
    );

    step(
      "are reported as failing if a new access list allows only local queries, until thsm doctor --forget-zone is run",
      async () => {
        const acl = "    module: mod-queryacl/own\n";
        const part = await readFile(knot.at("part"), "utf8");
        const list = "mod-queryacl:\n  - id: own\n    address: 127.0.0.1\n";
        await knot.put("part", list + part.replace(signed("a.test"), signed("a.test") + acl));
        await knot.knotc("-b", "reload");
        expect(await report()).to.deep.equal({ ...healthy, "a.test": "shut-out" });
        await doctor("--forget-zone", "a.test");
        expect(await report()).to.deep.equal(healthy);
      },
    );

    step("are reported as failing if they no longer answer over UDP", async () => {
      const [hidden, conf] = [await reservePort(), knot.at("knot.conf")];
      await knot.stop();
      await knot.put(
        "hidden.conf",
        (await readFile(conf, "utf8")).replace(`@${port}`, `@${hidden}`),
      );
      knot.start("knotd", "-c", knot.at("hidden.conf"));
      const tcpOnly = createServer((socket) =>
        pipeline(socket, connect(hidden, "127.0.0.1"), socket, () => undefined),
      ).listen(port, "127.0.0.1");
      try {
        await loaded(knot, 4);
        expect(await report()).to.deep.equal({ "a.test": "shut-out", "m.test": "shut-out" });
      } finally {
        tcpOnly.close();
      }
    });

    step("are reported as failing if Knot has moved to another port", async () => {
      for (const listen of [await reservePort(), port]) {
        await knot.stop();
        await knot.configureKnot(listen, both, policy);
        start();
        await loaded(knot, 3);
        expect(await report()).to.include({ "a.test": "shut-out" });
      }
      await doctor("--forget-zone", "*");
      expect(await report()).to.deep.equal(healthy);
    });

    step(
      "are reported as unchecked while the name server's saved zone state is damaged",
      async () => {
        const [file, aside] = [client("watched-zones.json"), cluster.path("aside")];
        await rename(file, aside);
        await writeFile(file, '[{"keys":[]}]');
        await report();
        expect(status.findings.map(({ code }) => code)).to.include("zone-check-fails");
        expect(status.warnings.join()).to.include("because watched-zones.json is");
        await rename(aside, file);
      },
    );

    step(
      "are reported as failing while Knot is stopped, and thsm doctor still reads Knot's configuration",
      async () => {
        await knot.stop();
        expect(await report()).to.deep.equal({ "a.test": "no-answer", "m.test": "no-answer" });
        expect(status.standing).to.include({ signing: "fails" });
        expect(status.standing.summary).to.match(/^2 OF 2 ZONES FAIL;/);
        await knot.configureKnot(port, both, "algorithm: ed448");
        const { code, text } = await cluster.thsm("doctor", knot.at("knot.conf"));
        expect([code, text]).to.match(/^3,SETTING_WRONG .* ed448/);
        await knot.configureKnot(port, both, policy);
      },
    );

    step(
      "are reported as failing if Knot has lost its keys and generated new keys, until an operator accepts the new keys",
      async () => {
        for (const name of ["keys", "journal"]) await rm(knot.at(name), { recursive: true });
        start();
        await loaded(knot, 3);
        await report();
        expect(await report()).to.deep.equal({
          "a.test": "ksk-replaced",
          "m.test": "ksk-replaced",
        });
        expect((await doctor("--forget-zone", "other.test")).text).to.include("has seen no zone");
        for (const zone of ["A.test", "m.test."]) await doctor("--forget-zone", zone);
        expect(await report()).to.deep.equal(healthy);
      },
    );

    step("give a ticket after their removal from Knot, and keep their keys", async () => {
      await knot.put("cat.zone", members(2));
      await knot.knotc("-b", "zone-reload", "cat");
      await until(
        "the member is gone",
        async () => !(await knot.knotc("zone-status")).text.includes("m.test"),
      );
      expect(await report()).to.deep.equal({ ...healthy, "m.test": "removed" });
      expect(status.standing.summary).to.match(/^SIGNING WORKS;/);
      expect(status.standing.next).to.include("(m.test): run thsm key destroy --zone");
      expect(status.findings.flatMap(({ code, zones }) => (zones ? code : []))).to.deep.equal([
        "zone-removed",
      ]);
      // The dropped zone must not hide the loss of another zone's key.
      const [key] = status.zones!.find(({ zone }) => zone === "a.test")!.keys;
      const { keyId } = status.margins.find(({ name }) => name === `a.test ${key}`)!;
      const refused = await cluster.thsm("key", "destroy", keyId);
      expect(refused.text).to.include(`needs it as a.test ${key}`).and.include("ERR_CONFLICT");
      expect(await report()).to.include({ "a.test": "valid" });
      await cluster.thsmJson("key", "destroy", keyId, "--force", "--wait");
      expect(await report()).to.include({ "a.test": "key-lost" });
      await cluster.thsmJson("key", "keep", keyId);
    });

    step("select their keys, which are destroyed only if the parent has been asked", async () => {
      const idsOf = async (...words: string[]): Promise<string[]> =>
        (await cluster.thsmJson<{ keyId: string }[]>("key", ...words)).map(({ keyId }) => keyId);
      const destroy = async (...words: string[]): Promise<string> =>
        (await cluster.thsm("key", "destroy", "--zone", ...words)).text;
      const { keys } = status.zones!.find(({ zone }) => zone === "m.test")!;
      const { keyId } = status.margins.find(({ name }) => name === `m.test ${keys.join()}`)!;
      // The zone has lost an earlier key with Knot's database.
      const listed = await idsOf("list", "--zone", "M.test");
      expect(listed).to.include(keyId).and.have.lengthOf(2);
      expect(await idsOf("show", "--zone", "m.test.")).to.deep.equal(listed);
      const unknown = await cluster.thsm("key", "show", "--zone", "test");
      expect(unknown.text).to.include("ERR_UNKNOWN_KEY");
      expect(await destroy("m.test", keyId)).to.include("either a key or --zone");
      expect(await destroy("m.test", "--yes")).to.include("its parent may still name them");

      const [parent, resolver] = [new ZoneLab(), `127.0.0.1@${await reservePort()}`];
      try {
        await parent.put("test.zone", zoneFile(1));
        await parent.start("parent", resolver, "zone:\n  - domain: test");
        await configure(`knot = "${knot.at("knot.conf")}"\nresolver = "${resolver}"\n`);
        await report();
        expect(await destroy("a.test", "--yes")).to.include("still signed");
        expect(await destroy("m.test"))
          .to.include(keyId)
          .and.include("add --yes");
        expect(await idsOf("destroy", "--zone", "m.test", "--yes")).to.deep.equal([keyId]);
        expect(await report()).to.deep.equal({ "a.test": "valid" });
      } finally {
        await parent.close();
      }
    });

    step(
      "are reported if Knot signs them without the token, unless they are declared as leaving",
      async () => {
        await configure(`knot = "${knot.at("knot.conf")}"\n`);
        await knot.configureKnot(port, `${signed("a.test")}    dnssec-policy: disk\n`, policy);
        expect(await report()).to.deep.equal({ "a.test": "off-token" });
        await configure(`knot = "${knot.at("knot.conf")}"\nleaving = ["a.test"]\n`);
        expect(await report()).to.deep.equal({ "a.test": "valid" });
        await configure(`knot = "${knot.at("knot.conf")}"\n`);
        await rm(client("zones.toml"));
        await doctor("--forget-zone", "*");
        expect(await report()).to.deep.equal({});
      },
    );
  });

  describe("in Knot's configuration database, with no address configured,", () => {
    const step = procedure();
    let knot: SignerProcess;
    const start = (): void => knot.start("knotd", "-C", knot.at("confdb"));

    before(async () => {
      knot = new SignerProcess(cluster, "db");
      await knot.configureKnot(undefined, signed("b.test"));
      await succeed(findProgram("knotc")!, [
        "-C",
        knot.at("confdb"),
        "conf-import",
        knot.at("knot.conf"),
      ]);
      await rename(knot.at("knot.conf"), knot.at("unused"));
      await configure(`knot = "${knot.at("confdb")}"\n`);
      start();
      await loaded(knot, 1);
      await until("the control socket", () => existsSync(knot.at("knot.sock")));
    });
    after(() => knot.stop());

    step("stay valid during a rollover", async () => {
      expect(await report()).to.deep.equal({ "b.test": "valid" });
      const before = status.zones![0]!.keys.find((key) => key.startsWith("ZSK"));
      await knot.knotc("zone-key-rollover", "b.test", "zsk");
      await until(
        "the ZSK is replaced",
        async () => {
          expect(await report()).to.deep.equal({ "b.test": "valid" });
          return !status.zones![0]!.keys.includes(before!);
        },
        60_000,
      );
    });

    step(
      "are reported as not having their signatures renewed once their keys are gone, and as failing after Knot restarts",
      async () => {
        await destroyKeys("b.test");
        expect(await report()).to.deep.equal({ "b.test": "key-lost" });
        await knot.stop();
        start();
        await loaded(
          knot,
          1,
          /failed to load private keys[^]*control, binding|control, binding[^]*failed to load private keys/g,
        );
        expect(await report()).to.deep.equal({ "b.test": "servfail" });
        const { code, text } = await run(process.execPath, [
          thsmProgram,
          "doctor",
          knot.at("confdb"),
        ]);
        expect([code, text]).to.match(/^3,KNOT_ZONE +the zone b.test answers SERVFAIL/m);
        await rm(client("zones.toml"));
        await doctor("--forget-zone", "b.test");
      },
    );
  });

  needs(need(existsSync(bindFiles), "bin/setup --with-bind")).describe("in BIND", () => {
    const step = procedure();
    const zones = (policy: string): string =>
      `zone "c.test" { type primary; file "z.zone"; dnssec-policy "${policy}"; };
zone "disk.test" { type primary; file "d.zone"; dnssec-policy default; };\n`;
    let bind: SignerProcess, port: number, path: string;

    async function start(policy: string): Promise<void> {
      path = await bind.configureBind(port, zones(policy), "signatures-refresh P4D;");
      bind.start(`${bindFiles}/sbin/named`, "-g", "-c", bind.at("named.conf"));
      await until(
        "both zones are signed",
        async () => {
          const answers = ["c.test", "disk.test"].map((zone) =>
            run("dig", ["@127.0.0.1", "-p", `${port}`, "+tcp", "+dnssec", zone, "SOA"]),
          );
          return (await Promise.all(answers)).every(({ text }) => text.includes("RRSIG"));
        },
        60_000,
      );
    }

    before(async () => {
      [bind, port] = [new SignerProcess(cluster, "bind"), await reservePort()];
      await bind.put("d.zone", zoneText);
      await configure(`bind = "${bind.at("named.conf")}"\n`);
      await start("p");
    });
    after(() => bind.stop());

    step(
      "are listed only if the cluster's keys sign them, and those keys are named after the zones",
      async () => {
        expect(await report(path)).to.deep.equal({ "c.test": "valid" });
        expect(status.margins.map(({ name }) => name).join()).to.match(/c\.test CSK \d/);
      },
    );

    step(
      "are checked for keys from outside the cluster, and against the parent zone, if zones.toml asks for that",
      async () => {
        const server = `"127.0.0.1@${port}"`;
        await configure(`zones = ["disk.test", "absent.test"]\nserver = ${server}\n`);
        expect(await report()).to.deep.equal({
          "c.test": "valid",
          "disk.test": "foreign",
          "absent.test": "unchecked",
        });
        expect(status.findings.map(({ code }) => code)).to.include("zone-foreign");
        await configure(`resolver = "127.0.0.1@${await reservePort()}"\n`);
        expect(await report()).to.include({ "c.test": "ds-unchecked" });
        await configure(`server = ${server}\n`);
      },
    );

    step(
      "are the only ones that zones.toml may name, and its durations must be unambiguous",
      async () => {
        const secondaries = '["127.0.0.1 5353", "127.0.0.1 c.tset"]';
        await configure(`secondaries = ${secondaries}\nleaving = ["C.test.", "d.test"]\n`);
        expect((await doctor()).text).to.include("names 5353., c.tset., d.test., but");
        await configure('maxLag = "15M"\n');
        expect((await doctor()).text).to.include("maxLag must be a duration");
        await configure(`server = "127.0.0.1@${port}"\n`);
      },
    );

    step("are reported as not having their signatures renewed once their key is gone", async () => {
      await destroyKeys("c.test");
      expect(await report()).to.include({ "c.test": "key-lost" });
    });
  });
});
