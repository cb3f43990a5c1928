/** @module What a real Knot keeps in its databases from before a takeover. The keys are files. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { expect } from "chai";
import { askServer, queryTypes } from "../../src/dns/query.js";
import { Control, runTool, textOf } from "../../src/knot/control.js";
import { Kasp } from "../../src/knot/kasp.js";
import { keyWith } from "../../src/knot/key-lists.js";
import { KnotSettings } from "../../src/knot/settings.js";
import type { Setup } from "../../src/knot/setup.js";
import { startFaults } from "../../src/knot/supported.js";
import { Transactions } from "../../src/knot/transactions.js";
import { findProgram } from "../../src/base/process/find-program.js";
import { eventually } from "../support/eventually.js";
import { need, needs } from "../support/needs.js";
import { reservePort } from "../support/ports.js";

/** Two signers need Knot 3.4. */
const newerKnot = need(existsSync(".tools/knot/knotd"), "bin/setup --with-knot");

needs(newerKnot).describe("the databases of a Knot that takes over", () => {
  let dir: string, file: string, setup: Setup;
  const { PATH } = process.env;
  before(() => (process.env["PATH"] = `${resolve(".tools/knot")}:${PATH}`));
  after(() => (process.env["PATH"] = PATH));
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-kasp-"));
    file = join(dir, "knot.conf");
    setup = { directory: dir, kasp: join(dir, "keys") } as Setup;
    await writeFile(join(dir, "a.zone"), "@ 1 SOA . . 1 9 9 9 1\n@ 1 NS .\nwww 86400 TXT day\n");
  });
  afterEach(() => rm(dir, { recursive: true }));

  const configure = (text: string): Promise<void> =>
    writeFile(
      file,
      `server:\n  rundir: ${dir}\ndatabase:\n  storage: ${dir}
template:\n  - id: default\n    storage: ${dir}\n  - id: member\n    storage: ${dir}\n${text}\n`,
    );
  const signed = (policy: string): string =>
    `policy:\n  - id: p\n    propagation-delay: 1\n    dnskey-ttl: 1\n    ${policy}
zone:\n  - domain: a\n    dnssec-signing: on\n    dnssec-policy: p`;

  async function servedKeys(): Promise<number> {
    const knotd = spawn(findProgram("knotd")!, ["-c", file], { stdio: "ignore" });
    try {
      const apex = await eventually("Knot has loaded the zone", async () => {
        const { text } = await runTool("knotc", ["-c", file, "zone-read", "a", "@"]);
        return text.includes(" SOA ") ? text : undefined;
      });
      return apex.match(/ DNSKEY 25[67] /g)?.length ?? 0;
    } finally {
      if (knotd.kill()) await once(knotd, "exit");
    }
  }

  it("keep a ZSK that the other signer has retired for the zone's present TTL, although it was shorter before", async () => {
    await configure(signed("zone-max-ttl: 1"));
    for (const role of ["ksk=yes", "zsk=yes", "zsk=yes"]) {
      const generate = ["-c", file, "a", "generate", role, "publish=-2h", "active=-1h"];
      textOf("keymgr", await runTool("keymgr", generate));
    }
    await configure(signed(""));
    const kasp = new Kasp(setup, file, new Map());
    const keys = await kasp.list("a.");
    const [old, retire] = [keys.find(({ zsk }) => zsk), Math.floor(Date.now() / 1000) - 600];
    const wanted = keys.map((key) => (key === old ? keyWith(key, { retire }) : key));
    await kasp.replace("a.", keys, wanted);
    expect(await kasp.list("a.")).to.deep.equal(wanted);
    expect(await servedKeys()).to.equal(3);
  });

  it("accept new keys after Knot has removed a KSK without retiring it", async () => {
    const submission = "submission:\n  - id: s\n    timeout: 1\n";
    await configure(submission + signed("ksk-submission: s\n    delete-delay: 1d"));
    for (const key of ["ksk=yes active=-2h", "ksk=yes ready=-1h active=0", "zsk=yes active=-2h"]) {
      const generate = ["-c", file, "a", "generate", "publish=-3h", ...key.split(" ")];
      textOf("keymgr", await runTool("keymgr", generate));
    }
    await servedKeys();
    const kasp = new Kasp(setup, file, new Map());
    const keys = (await kasp.list("a.")).toSorted((a, b) => b.remove - a.remove);
    expect(keys[0]?.remove).to.be.above(0);
    await kasp.replace("a.", keys, keys.slice(1));
    expect(await kasp.list("a.")).to.deep.equal(keys.slice(1));
  });

  it("take a new serial although the SOA record has an apostrophe", async () => {
    await writeFile(join(dir, "a.zone"), "@ 1 SOA . o\\'brien 1 9 9 9 1\n@ 1 NS .\n");
    await configure("zone:\n  - domain: a");
    const [knotd, control] = [
      spawn(findProgram("knotd")!, ["-c", file], { stdio: "ignore" }),
      Control.atSocket(join(dir, "knot.sock")),
    ];
    try {
      await eventually("Knot has loaded the zone", async () =>
        (await control.attempt("zone-read", "a")).text.includes(" SOA "),
      );
      await new Transactions(control, dir).raiseSerials(new Map([["a.", 2 ** 31 + 50]]));
      expect(await control.run("zone-read", "a", "@", "SOA")).to.include(
        `brien.a. ${2 ** 31 + 50} `,
      );
    } finally {
      if (knotd.kill()) await once(knotd, "exit");
    }
  });

  it("are compared with a secondary that answers only over TLS", async () => {
    const address = `127.0.0.1@${await reservePort()}`;
    await configure(`server:\n  listen-tls: ${address}\nzone:\n  - domain: a`);
    const knotd = spawn(findProgram("knotd")!, ["-c", file], { stdio: "ignore" });
    const answers = async (at: string): Promise<number> => {
      const questions = Array.from({ length: 50 }, () => ({ name: "a.", type: queryTypes.soa }));
      const replies = await askServer({ address: at }, questions);
      return replies.filter((one) => one instanceof Object && one.isAuthoritative).length;
    };
    try {
      await eventually("Knot has loaded the zone", async () =>
        (await runTool("knotc", ["-c", file, "zone-read", "a"])).text.includes(" SOA "),
      );
      expect([await answers(`${address}@tls`), await answers(address)]).to.deep.equal([50, 0]);
    } finally {
      if (knotd.kill()) await once(knotd, "exit");
    }
  });

  it("stay out of an error that quotes a mistyped secret", async () => {
    await configure("key:\n  - id: k\n    algorithm: hmac-sha256\n    secret: hidden!");
    expect((await runTool("knotc", ["-c", file, "conf-export"])).errors.join())
      .to.include("secret")
      .and.not.include("hidden");
  });

  it("prevent the takeover while they have a catalog's members, or cannot be read", async () => {
    const catalog = join(dir, "catalog");
    const faults = () => startFaults(KnotSettings.running(`database.storage = ${dir}`), [], file);
    const records = '@ 0 SOA . . 1 9 9 9 0\n@ NS invalid.\nversion TXT "2"\nm.zones PTR a.\n';
    await writeFile(join(dir, "c.zone"), records);
    await configure("zone:\n- domain: c\n  catalog-role: interpret\n  catalog-template: member");
    await servedKeys();
    await configure(signed(""));
    expect((await faults()).join()).to.include(catalog);
    await writeFile(join(catalog, "data.mdb"), "damaged");
    expect((await faults()).join()).to.include(catalog);
    await rm(catalog, { recursive: true });
    expect(await faults()).to.deep.equal([]);
  });
});
