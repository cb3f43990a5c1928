/** @module What `thsm join` accepts from a workstation that is not trusted. No NATS server runs. */
import files, { cp, mkdtemp, readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "chai";
import { createCluster } from "../../src/admin/cluster/create.js";
import {
  agentConfigOf,
  readAgentConfig,
  writeAgentConfig,
} from "../../src/deployment/agent-config.js";
import { migrate } from "../../src/admin/cluster/upgrade.js";
import { caExpiry } from "../../src/admin/cluster/renew.js";
import { Authority } from "../../src/deployment/tls.js";
import { dayMs } from "../../src/base/util/durations.js";
import { freePort } from "../../src/admin/dev/free-port.js";
import { findHosts } from "../../src/admin/join/host.js";
import { requireRecommended } from "../../src/admin/join/packaged-server.js";
import { install } from "../../src/admin/join/install.js";
import { review, type Review, type ReviewOptions } from "../../src/admin/join/review.js";
import { changeRoster, synced, writeBundle } from "../../src/admin/roster/change.js";
import { proposalOf } from "../../src/admin/roster/proposal.js";
import { rebuildWorkstation, refreshBundle } from "../../src/admin/roster/rebuild.js";
import { bundleCode, parseBundle, type Bundle } from "../../src/deployment/bundle.js";
import { createMember } from "../../src/deployment/member-files.js";
import {
  partLine,
  readPart,
  renderPart,
  type PartRole,
  type PublicPart,
} from "../../src/deployment/public-part.js";
import {
  addedMember,
  openWorkstation,
  saveWorkstation,
  type Workstation,
} from "../../src/deployment/workstation.js";
import { readCluster } from "../../src/identity/cluster.js";
import { readIdentityFile } from "../../src/identity/identity-file.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import { codeOfHash, proposalHash } from "../../src/identity/roster-change.js";
import { readNodeConfig } from "../../src/node/config.js";
import { packageFolder } from "../../src/base/package.js";
import { unpack } from "../released/releases.js";
import { programOf } from "../support/agents.js";
import { failure } from "../support/errors.js";
import { stepOf, type Change } from "../support/rosters.js";
import { runThsm } from "../support/commands.js";
import { run, succeed } from "../support/run.js";
import { savedVariants } from "../support/saved-variants.js";
import { needs, root } from "../support/needs.js";

describe("the installation of a host from a bundle with thsm join", function () {
  this.timeout(120_000);
  const keys = new Map<string, IdentityKey>();
  let dir: string, parts: PublicPart[], admin: Workstation, first: Bundle;
  const at = (...names: string[]): string => join(dir, ...names);
  const text = (file: string): Promise<string> => readFile(at(file), "utf8");
  const versionOn = async (host: string) =>
    (await readCluster(at(host, "cluster.toml"))).roster?.version;
  const bundleIn = async (folder: string): Promise<Bundle> =>
    parseBundle(await text(`${folder}/cluster.bundle`), folder);
  const altered = ({ file }: Bundle, more: object): Bundle =>
    parseBundle(JSON.stringify(Object.assign({}, file, more)), "altered");

  async function identity(role: PartRole, name: string, folder = name): Promise<PublicPart> {
    const part = await createMember({
      dir: at(folder),
      role,
      name,
      tls: true,
      hosts: role === "server" ? ["127.0.0.1"] : undefined,
    });
    await writeFile(at(folder, `${name}.public.toml`), renderPart(part));
    if (role === "node")
      keys.set(folder, (await readIdentityFile(at(folder, "identity.json"))).openUnprotected());
    return part;
  }

  async function create(folder: string, members = parts): Promise<void> {
    const token = [{ name: "dns", clients: ["alice"] }];
    await createCluster(members.map(partLine), {
      out: at(folder),
      name: "zones",
      token,
      port: await freePort(),
      syncAlways: true,
    });
  }

  /** The bundle after these changes of roster 1. */
  async function bundleAfter(
    changes: Change[],
    added: PublicPart[] = [],
    proposal?: string,
  ): Promise<Bundle> {
    const rosters = [...admin.rosters];
    for (const change of changes)
      rosters.push(
        rosters.at(-1)!.successor(
          stepOf(rosters.at(-1)!, change, undefined, (node) => keys.get(node)!),
          "own-file",
        ),
      );
    await saveWorkstation({ ...admin, parts: [...admin.parts, ...added], rosters }, proposal);
    return await bundleIn("admin");
  }

  const reviewOn = async (
    host: string,
    bundle: Bundle,
    options: ReviewOptions = {},
  ): Promise<Review> => await review((await findHosts(at(host)))[0]!, bundle, options);

  /** Returns what the administrator had to confirm. */
  async function joinOn(
    host: string,
    bundle: Bundle,
    options: ReviewOptions = {},
  ): Promise<string> {
    const reviewed = await reviewOn(host, bundle, options);
    await install((await findHosts(at(host)))[0]!, bundle, reviewed, { wait: 0, ...options });
    return reviewed.lines.join("\n");
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "thsm-join-"));
    parts = await Promise.all([
      ...["n1", "n2", "n3"].map((name) => identity("node", name)),
      identity("client", "alice"),
      identity("auditor", "aud"),
      identity("server", "s1"),
    ]);
    await create("admin");
    [admin, first] = [await openWorkstation(at("admin")), await bundleIn("admin")];
  });
  afterEach(() => rm(dir, { recursive: true }));

  it("shows every host the same confirmation code, which covers the settings, the servers and the CA", async () => {
    const codes = await Promise.all(
      parts.map(async ({ name }) => (await reviewOn(name, first)).code),
    );
    expect(new Set([...codes, (await reviewOn("n1", await bundleAfter([]))).code]).size).to.equal(
      1,
    );
    await rm(at("admin", "ca"), { recursive: true });
    for (const other of [
      altered(first, { settings: { destroyDelayDays: 0, keys: {} } }),
      altered(first, { settings: { destroyDelayDays: 7 } }),
      altered(first, {
        cluster: Object.assign({}, first.file.cluster, { servers: ["tls://127.0.0.2:1"] }),
      }),
      await bundleAfter([{ byHand: true }]),
      await bundleAfter([]),
    ]) {
      expect((await reviewOn("n1", other)).code).to.not.equal(codes[0]);
    }
  });

  it("lets the streams of a new cluster refuse, and keeps a server's later choice", async () => {
    const file = at("s1", "agent.toml");
    const modeOn = async (): Promise<unknown> => (await readAgentConfig(file)).whenFull;
    await joinOn("s1", first);
    expect(await modeOn()).to.equal(undefined);
    await joinOn("n1", first);
    expect(await text("n1/node.toml")).not.to.include("multiKeyRequests");
    await writeAgentConfig(file, agentConfigOf(await readAgentConfig(file), { whenFull: "evict" }));
    await joinOn("s1", first);
    expect(await modeOn()).to.equal("evict");
  });

  it("writes a deletion delay of zero, because a missing line means seven days", async () => {
    await joinOn("n1", altered(first, { settings: { destroyDelayDays: 0, keys: {} } }));
    expect(await text("n1/node.toml")).to.include("destroyDelayDays = 0");
  });

  /** Joins a machine that is server s1 and node n1, and returns how often the command asked. */
  async function promptsOnTwoRoles(...flags: string[]): Promise<number> {
    const { code } = await reviewOn("n1", first);
    const env = { ...process.env, LAYOUTS: JSON.stringify({ server: at("s1"), node: at("n1") }) };
    const { text: printed } = await succeed(
      process.execPath,
      [
        "--import",
        join(packageFolder, "dist/test/support/other-layouts.js"),
        join(packageFolder, "dist/src/cli/main.js"),
        "join",
        at("admin/cluster.bundle"),
        "--no-services",
        "--code",
        code,
        ...flags,
      ],
      { env },
    );
    expect(printed).to.include("This machine is server s1 and node n1");
    return printed.match(/^code: /gm)?.length ?? 0;
  }

  it("asks for confirmation once if all of a machine's roles show the same summary", async () => {
    expect(await promptsOnTwoRoles()).to.equal(1);
    expect([await versionOn("s1"), await versionOn("n1")]).to.deep.equal([1, 1]);
  });

  it("asks once with --settings on a host with a NATS server and a node, and twice if the node's settings change", async () => {
    await promptsOnTwoRoles();
    const file = at("s1", "agent.toml");
    await writeAgentConfig(file, agentConfigOf(await readAgentConfig(file), { port: 4999 }));
    expect(await promptsOnTwoRoles("--settings"), "the server's port changes").to.equal(1);
    await joinOn("n1", altered(first, { settings: { destroyDelayDays: 30 } }), { settings: true });
    expect(await promptsOnTwoRoles("--settings"), "the node's settings change").to.equal(2);
  });

  it("writes nothing without the confirmation code, and accepts a bundle that a text editor has saved", async () => {
    const thsm = (source: string, flags: string[], input?: string) =>
      runThsm(
        ["join", source, "--dir", at("n1"), "--no-services", ...flags],
        input === undefined ? {} : { input },
      );
    const [before, bundle] = [await readdir(at("n1")), await text("admin/cluster.bundle")];
    for (const flags of [[], ["--code", "0".repeat(40)]])
      expect((await thsm("-", flags, bundle)).text).to.include("nothing was changed");
    expect((await thsm("-", [], bundle.slice(0, -200))).text).to.include("not a complete bundle");
    expect(await readdir(at("n1"))).to.deep.equal(before);
    const { code } = await reviewOn("n1", first);
    const wrapped = bundle.replaceAll(/.{72}/g, "$&\r\n");
    for (const pasted of [
      `Here it is:\n${wrapped.replaceAll(/^/gm, "> > ")}\nRegards`,
      bundle.replaceAll(/^ +/gm, ""),
      bundle.replaceAll(/^ /gm, "\u00a0"),
    ])
      expect((await thsm("-", [], pasted)).text).to.include(`code: ${code}`);
    for (const [name, bytes] of Object.entries(savedVariants(bundle))) {
      await writeFile(at("saved"), bytes);
      expect((await thsm(at("saved"), ["--code", code])).text, name).to.include(
        "node n1 has roster 1",
      );
    }
  });

  needs(root).it(
    "lets no service's user read root's files through a link in its directory",
    async () => {
      await joinOn("alice", first);
      await writeFile(at("secret"), "only for root", { mode: 0o600 });
      await succeed(
        "sh",
        ["-c", "chmod 755 . && ln -sf ../secret alice/pkcs11.conf && chown -hR 65534:65534 alice"],
        { cwd: dir },
      );
      const joined = await run(process.execPath, [
        ...programOf("thsm"),
        "join",
        at("admin", "cluster.bundle"),
        "--dir",
        at("alice"),
        "--no-services",
      ]);
      expect(joined.text).to.include("EACCES");
      expect((await files.lstat(at("alice", "pkcs11.conf"))).isSymbolicLink()).to.equal(true);
    },
  );

  it("refuses a damaged line from thsm enroll, and a bundle that contains a file path, a second CA or a roster without approvals", async () => {
    const line = partLine(parts[0]!);
    for (const damaged of [line.slice(0, -3), line.replace(":n1:", ":n2:")])
      await failure(readPart(damaged), "ERR_INVALID_ARGUMENT");
    const roster = {
      quorum: 2,
      archiving: ["aud"],
      change: [stepOf(admin.rosters[0]!, {}, ["n1"], (node) => keys.get(node)!)],
    };
    for (const more of [{ tlsCa: "/etc/passwd" }, { roster }]) {
      await failure(
        () => altered(first, { cluster: Object.assign({}, first.file.cluster, more) }),
        "ERR_INVALID_ARGUMENT",
      );
    }
    await failure(
      () => altered(first, { authorities: [first.file.authorities[0]!.repeat(2)] }),
      "ERR_INVALID_ARGUMENT",
    );
  });

  it("shows no confirmation code if the workstation has swapped any of the host's keys", async () => {
    const other = await identity("node", "n1", "impostor");
    for (const field of ["identity", "login", "tlsRequest"] as const) {
      await create(field, parts.with(0, Object.assign({}, parts[0], { [field]: other[field] })));
      await failure(reviewOn("n1", await bundleIn(field)), "ERR_INVALID_ARGUMENT");
    }
  });

  it("shows a new host the confirmation code and settings of the roster proposal that adds it, even if the bundle's settings were altered", async () => {
    const n4 = await identity("node", "n4");
    const flags = { token: [], retire: [], replace: "n2" };
    const proposal = await proposalOf(admin, [n4], flags);
    expect(await proposalOf(admin, [n4], flags)).to.equal(proposal);
    expect(await proposalOf(admin, [n4], { ...flags, lost: true })).to.not.equal(proposal);
    const reviewed = await reviewOn(
      "n4",
      altered(await bundleAfter([], [n4], proposal), { settings: { destroyDelayDays: 0 } }),
    );
    expect(reviewed.code).to.equal(codeOfHash(proposalHash(proposal)));
    expect([reviewed.settings.destroyDelayDays, reviewed.local.keys]).to.deep.equal([
      7,
      { roundTags: true },
    ]);
  });

  it("does not show a roster proposal's confirmation code if the bundle has a manual roster change after the proposal", async () => {
    const n4 = await identity("node", "n4");
    const bundle = await bundleAfter(
      [{ add: addedMember(n4), settings: first.file.settings, replaces: "n2" }, { byHand: true }],
      [n4],
    );
    expect((await reviewOn("n4", bundle)).code).to.not.equal(
      codeOfHash(bundle.cluster.rosters[1]!.hash),
    );
  });

  it("installs approved rosters without asking, never returns to an older roster, and asks before a manual roster change", async () => {
    await joinOn("n1", first);
    expect(await joinOn("n1", await bundleAfter([{ retire: ["aud"] }]))).to.equal("");
    await joinOn("n1", first);
    expect(await versionOn("n1")).to.equal(2);
    await create("other");
    for (const rival of [
      await bundleIn("other"),
      await bundleAfter([{}, {}]),
      await bundleAfter([{ byHand: true }]),
    ])
      await failure(reviewOn("n1", rival, { discardRosters: true }), "ERR_CONFLICT");
    const discarding = await bundleAfter([{ byHand: true, version: 3 }]);
    await failure(reviewOn("n1", discarding), "ERR_CONFLICT");
    expect(await joinOn("n1", discarding, { discardRosters: true })).to.match(
      /^BY HAND.*ADDS +auditor aud.*DISCARDS +roster 2/s,
    );
    expect(await versionOn("n1")).to.equal(3);
  });

  it("keeps local settings unless the administrator asks for the bundle's settings, and asks before installing a new CA", async () => {
    await joinOn("n1", first);
    const own = async () => [
      (await readNodeConfig(at("n1", "node.toml"))).destroyDelayDays,
      (await readCluster(at("n1", "cluster.toml"))).keys.threshold,
    ];
    const weaker = altered(first, { settings: { destroyDelayDays: 0 } });
    expect(await joinOn("n1", weaker)).to.equal("");
    expect(await own()).to.deep.equal([7, 2]);
    expect(await joinOn("n1", weaker, { settings: true })).to.match(
      /delay of 7 days.*delay of 0 days/s,
    );
    expect(await own()).to.deep.equal([0, 2]);
    await rm(at("admin", "ca"), { recursive: true });
    expect(await joinOn("n1", await bundleAfter([]))).to.include("NEW CA");
  });

  describe("on a host that has lost a file", () => {
    const again = async (host: string): Promise<string> => {
      const bundle = at(host, "cluster.bundle");
      const flags = ["--dir", at(host), "--no-services", "--code", bundleCode(first)];
      const { code, text: printed } = await runThsm(["join", bundle, ...flags]);
      expect(code, printed).to.equal(0);
      return printed;
    };
    const edit = async (file: string, from: RegExp, to: string): Promise<void> =>
      await writeFile(at(file), (await text(file)).replace(from, to));
    const delayOn = async (host: string): Promise<number> =>
      (await readNodeConfig(at(host, "node.toml"))).destroyDelayDays;

    it("recreates only the lost configuration file, with the default settings, and reports that its earlier settings are gone", async () => {
      const configs = {
        n1: ["node.toml", "cluster.toml"],
        alice: ["client.toml", "pkcs11d.toml", "pkcs11.conf", "cluster.toml"],
        aud: ["auditor.toml"],
      };
      for (const [host, names] of Object.entries(configs)) {
        await joinOn(host, first);
        const paths = names.map((name) => `${host}/${name}`);
        const defaults = await Promise.all(paths.map(text));
        for (const lost of paths) {
          const own = defaults.map((one, i) => (paths[i] === lost ? one : `${one}# local\n`));
          for (const [i, path] of paths.entries()) await writeFile(at(path), own[i]!);
          await rm(at(lost));
          const named = (await again(host)).match(
            /(?<=wrote a new )\S+(?=, .*settings.*are gone)/g,
          );
          expect(named, lost).to.deep.equal([at(lost)]);
          expect(await Promise.all(paths.map(text)), lost).to.deep.equal(own);
        }
        expect(await again(host)).not.to.include("wrote a new");
      }
      expect(await text("alice/client.toml")).to.include("automaticBackups = true");
      expect(await text("alice/pkcs11d.toml")).to.include("stayUnlocked = true");
    });

    it("shortens the deletion delay of keys only if the bundle states the shorter delay and the administrator confirms", async () => {
      await joinOn("n1", first);
      const weaker = altered(first, { settings: { destroyDelayDays: 0 } });
      await rm(at("n1", "node.toml"));
      expect(await joinOn("n1", weaker)).to.equal("");
      expect(await delayOn("n1")).to.equal(7);
      await rm(at("n1", "node.toml"));
      expect(await joinOn("n1", weaker, { settings: true })).to.match(/LOWERS.*delay.* 7 to 0/);
      expect(await delayOn("n1")).to.equal(0);
    });

    it("keeps the stricter settings of the other files if cluster.toml is lost", async () => {
      for (const host of ["n1", "alice"]) await joinOn(host, first);
      await edit("n1/node.toml", /(?<=destroyDelayDays = )7/, "30");
      await edit("alice/pkcs11d.toml", /(?<=stayUnlocked = )true/, "false");
      await edit("alice/client.toml", /^/, "threshold = 3\n");
      for (const host of ["n1", "alice"]) {
        await rm(at(host, "cluster.toml"));
        expect(await joinOn(host, first)).not.to.match(/LOWERS|ENDS/);
      }
      expect(await delayOn("n1")).to.equal(30);
      expect(await text("alice/pkcs11d.toml")).to.include("stayUnlocked = false");
      expect(await text("alice/client.toml")).to.include("threshold = 3");
      await rm(at("n1", "cluster.toml"));
      const dealt = altered(first, { settings: { destroyDelayDays: 7 } });
      expect(await joinOn("n1", dealt)).to.match(/ENDS +the section \[keys\]/);
    });

    it("keeps syncAlways on after the loss of agent.toml although the bundle turns it off, and reports which settings are lost", async () => {
      const unsynced = altered(first, {
        nats: Object.assign({}, first.file.nats, { syncAlways: false }),
      });
      await joinOn("s1", first);
      await rm(at("s1", "agent.toml"));
      expect(await joinOn("s1", unsynced)).to.match(/LOST .*agent\.toml.* block/);
      expect((await readAgentConfig(at("s1", "agent.toml"))).syncAlways).to.equal(true);
    });
  });

  it("names each protection that --settings weakens, and shows changed settings in a manual roster change", async () => {
    for (const host of ["n1", "alice"]) await joinOn(host, first);
    await writeFile(
      at("alice", "client.toml"),
      `threshold = 3\n${await text("alice/client.toml")}`,
    );
    expect(await joinOn("alice", first, { settings: true })).to.match(/LOWERS.*threshold.* 3 to 2/);
    expect(await joinOn("alice", first, { settings: true })).not.to.match(/LOWERS|ENDS/);
    const settings = { destroyDelayDays: 1, keys: {} };
    const byHand = altered(await bundleAfter([{ byHand: true }]), { settings });
    expect(await joinOn("n1", byHand)).to.match(/SETTINGS +DIFFER.*delay of 1 days/s);
    expect(await joinOn("n1", byHand, { settings: true })).to.match(/LOWERS.*deletion delay/);
  });

  it("shows a new host every earlier roster, and which parts of the bundle the confirmation code does not cover", async () => {
    const hidden = await bundleAfter([
      { byHand: true, tokens: [{ name: "dns", clients: [] }], retire: ["alice"] },
    ]);
    expect(await joinOn("n1", hidden)).to.match(/client +alice.*BY HAND.*retires +client alice/s);
    const bob = await identity("client", "bob");
    const bundle = await bundleAfter(
      [{ add: addedMember(bob), settings: { destroyDelayDays: 7, threshold: 3 } }],
      [bob],
    );
    expect(
      await joinOn("bob", altered(bundle, { settings: { destroyDelayDays: 7, threshold: 2 } })),
    ).to.match(/threshold of 3.*does not cover.*NATS.*server +s1.*CA/s);
    expect(await text("bob/client.toml")).to.include("threshold = 3");
  });

  it("leaves the host's files unchanged if the bundle is outdated, and refuses such a bundle with --settings or with an older CA", async () => {
    await joinOn("n1", await bundleAfter([{}]));
    const state = async () => [
      (await files.stat(at("n1", "cluster.toml"))).mtimeMs,
      await text("n1/cluster.bundle"),
    ];
    const before = await state();
    await joinOn("n1", first);
    expect(await state()).to.deep.equal(before);
    await failure(reviewOn("n1", first, { settings: true }), "ERR_CONFLICT");
    // Certificates state their time in seconds.
    await delay(1000);
    await rm(at("admin", "ca"), { recursive: true });
    await joinOn("n2", await bundleAfter([]));
    expect((await failure(reviewOn("n2", first), "ERR_CONFLICT")).message).to.include(
      "CA is older",
    );
  });

  it("gets the same confirmation code if --new-ca is repeated, and a bundle that marks the cluster as new until a server is replaced", async () => {
    const newCa = async () =>
      (await changeRoster([], { dir: at("admin"), token: [], retire: [], newCa: true })).code;
    expect(await newCa())
      .to.equal(await newCa())
      .and.not.equal((await reviewOn("n1", first)).code);
    await writeBundle(await synced(at("admin")), []);
    expect((await bundleIn("admin")).file.isNew).to.equal(true);
    await changeRoster([await identity("server", "s1", "spare")], {
      dir: at("admin"),
      token: [],
      retire: [],
    });
    expect((await bundleIn("admin")).file.isNew).to.equal(false);
  });

  it("refuses another cluster's bundle on a NATS server whose own cluster has no roster", async () => {
    await unpack("0.6.0-no-roster", at("old"), "ns/cluster.toml");
    await create("other", [...parts.slice(0, -1), await readPart(at("old/s1/s1.public.toml"))]);
    expect(
      (await failure(reviewOn("old/s1", await bundleIn("other")), "ERR_CONFLICT")).message,
    ).to.include("another cluster");
  });

  it("migrates a host to a first roster only if the roster has the members, tokens and custodians that the host knows, and no node's identity key is on the workstation", async () => {
    await unpack("0.6.0-no-roster", at("old"), "ns/cluster.toml");
    const edit = async (file: string, from: RegExp | string, to: string): Promise<void> =>
      writeFile(at(file), (await text(file)).replace(from, to));
    await edit("old/n2/cluster.toml", /clients = .*/, "clients = []");
    await edit("old/n3/cluster.toml", 'name = "two"', 'name = "four"');
    await cp(at("old/n3/identity.json"), at("old/admin/n3/identity.json"));
    await failure(migrate(at("old/admin"), {}), "ERR_INVALID_ARGUMENT");
    await rm(at("old/admin/n3/identity.json"));
    await migrate(at("old/admin"), {});
    const bundle = await bundleIn("old/admin");
    expect(await joinOn("old/n1", bundle)).to.match(/^MIGRATES.*operator workstation/);
    for (const [host = "", difference = ""] of [
      ["old/n2", "only in the bundle: token dns=ns"],
      ["old/n3", "only here: custodian four"],
    ])
      expect((await failure(reviewOn(host, bundle), "ERR_CONFLICT")).message).to.include(
        difference,
      );
  });

  it("requires a recommended release of the nats-server that it starts", async () => {
    for (const version of ["2.14.11", "2.15.4", "2.16.0", "3.0.0"]) requireRecommended(version);
    for (const version of ["", "2.9.10", "2.14.10", "2.15.3"])
      await failure(() => requireRecommended(version), "ERR_CONFLICT");
  });

  it("warns at a renewal if the CA expires before the certificates", async () => {
    expect(await caExpiry(at("admin"))).to.deep.equal([]);
    const { now } = Date;
    Date.now = () => now() - (30 * 365 - 824) * dayMs;
    const { cert } = Authority.create("old").pem;
    Date.now = now;
    await writeFile(at("admin/ca/ca.crt"), cert);
    expect((await caExpiry(at("admin"))).join()).to.match(/the CA expires on .* --new-ca/);
  });

  describe("after thsm cluster rebuild has replaced a lost workstation", () => {
    const rebuild = (out: string, host: string, ...sources: string[]) =>
      rebuildWorkstation(at(out), at(host, "cluster.toml"), sources);
    const copyOn = (host: string): string => at(host, "cluster.bundle");
    const retire = (out: string, name: string) =>
      changeRoster([], { dir: at(out), token: [], retire: [name], byHand: true });

    /** The first hosts get the roster that adds the operator `op`, and keep their first bundle. */
    async function addLateHost(): Promise<void> {
      for (const { name } of parts) await joinOn(name, first);
      const op = await identity("operator", "op");
      const bundle = await bundleAfter([{ add: addedMember(op) }], [op]);
      for (const { name } of [...parts, op]) await joinOn(name, bundle);
    }

    for (const host of ["n1", "alice", "aud", "s1"]) {
      it(`keeps a member that is missing from the bundle of ${host}, and issues the member's certificate once its certificate request is supplied`, async () => {
        await addLateHost();
        const { retired, warnings, code } = await rebuild("new", host, copyOn(host));
        expect(retired).to.deep.equal(["workstation"]);
        expect(warnings.join()).to.match(/^operator op gets no certificate/);
        const refusal = await failure(
          reviewOn("op", await bundleIn("new")),
          "ERR_INVALID_ARGUMENT",
        );
        expect(refusal.message).to.include("thsm cluster bundle FILE");
        const source = host === "n1" ? copyOn("op") : at("op", "op.public.toml");
        expect(await refreshBundle(at("new"), [source])).to.deep.include({ warnings: [], code });
        for (const name of ["op", "n2", "s1"])
          expect(await joinOn(name, await bundleIn("new")))
            .to.match(/ADDS +operator workstation-2.*NEW CA/s)
            .and.not.match(/NEW SERVER|DIFFER/);
      });
    }

    it("works without an old bundle if the rebuild was given the NATS servers' public files", async () => {
      await addLateHost();
      await failure(rebuild("new", "n1", partLine(parts[0]!)), "ERR_INVALID_ARGUMENT");
      await rebuild("new", "n1", ...parts.map(partLine));
      expect((await retire("new", "op")).warnings).to.deep.equal([]);
      expect(await joinOn("s1", await bundleIn("new"))).to.not.match(/port =|hosts =|tls =/);
    });

    it("names the new workstation's folder 'workstation' after every rebuild, and still opens the folder 'workstation-2' of release 0.3.0", async () => {
      await joinOn("n1", first);
      await rebuild("second", "n1", copyOn("n1"));
      await rename(at("second", "workstation"), at("second", "workstation-2"));
      await writeFile(
        at("second", "plan.toml"),
        (await text("second/plan.toml")).replace("members.workstation]", "members.workstation-2]"),
      );
      await retire("second", "aud");
      expect(await readdir(at("second"))).to.not.include("workstation");
      await joinOn("n1", await bundleIn("second"));
      const { retired } = await rebuild("third", "n1", copyOn("n1"));
      expect(retired).to.have.members(["aud", "workstation", "workstation-2"]);
      await retire("third", "n3");
      expect(await text("third/workstation/operator.toml")).to.include('"workstation-3"');
      expect((await readdir(at("third"))).join()).to.not.include("workstation-");
    });

    it("adopts no member from a forged bundle, and shows a forged server or roster to the node administrators", async () => {
      for (const host of ["n1", "n2"]) await joinOn(host, first);
      const extra = await identity("operator", "extra");
      const impostor = await identity("server", "s1", "impostor");
      const former = admin.parts.find(({ name }) => name === "workstation")!;
      const forged = [...parts.filter(({ role }) => role !== "server"), extra, former, impostor];
      await joinOn("n1", await bundleAfter([{ byHand: true, add: addedMember(extra) }], [extra]));
      await writeFile(copyOn("n1"), JSON.stringify(altered(first, { parts: forged }).file));

      expect((await rebuild("new", "n2", copyOn("n1"))).retired).to.deep.equal(["workstation"]);
      await refreshBundle(at("new"), [copyOn("n1")]);
      await refreshBundle(at("new"), []);
      const bundle = await bundleIn("new");
      expect(Object.keys(bundle.file.certificates).join()).to.not.match(/extra|workstation/);
      expect((await reviewOn("n2", bundle)).lines.join("\n")).to.match(/NEW SERVER.* s1/);
      await failure(reviewOn("s1", bundle), "ERR_INVALID_ARGUMENT");
      await failure(refreshBundle(at("new"), [partLine(extra)]), "ERR_INVALID_ARGUMENT");

      await rebuild("other", "n1", copyOn("n1"), at("s1", "s1.public.toml"));
      expect(await joinOn("n2", await bundleIn("other")))
        .to.match(/ADDS +operator extra/)
        .and.not.include("NEW SERVER");
    });

    it("shows settings that a forged bundle has changed, and replaces a forged certificate request only for the member that the operator names", async () => {
      for (const host of ["n1", "n2"]) await joinOn(host, first);
      const { tlsRequest } = await identity("node", "n2", "impostor");
      const forged = first.file.parts.map((one) =>
        one.name === "n2" ? Object.assign({}, one, { tlsRequest }) : one,
      );
      const settings = Object.assign({}, first.file.settings, { destroyDelayDays: 1 });
      await writeFile(
        copyOn("n1"),
        JSON.stringify(altered(first, { parts: forged, settings }).file),
      );
      await rebuild("new", "n1", copyOn("n1"));
      await refreshBundle(at("new"), [copyOn("n2")]);
      await failure(reviewOn("n2", await bundleIn("new")), "ERR_INVALID_ARGUMENT");
      await refreshBundle(at("new"), [copyOn("n2")], "n2");
      expect(await joinOn("n2", await bundleIn("new"))).to.match(
        /SETTINGS +DIFFER.*delay of 1 days/s,
      );
    });

    it("warns on a client if new members would get a different default threshold for the keys that they deal", async () => {
      const { keys: _, ...plan } = admin.plan;
      await saveWorkstation({ ...admin, plan });
      for (const host of ["n1", "alice"]) await joinOn(host, await bundleIn("admin"));
      const config = await text("alice/client.toml");
      await writeFile(
        at("alice", "client.toml"),
        `threshold = 3\n${config.replace(/^threshold.*/m, "")}`,
      );
      await rebuild("new", "n1", copyOn("n1"));
      expect(await joinOn("alice", await bundleIn("new"))).to.match(
        /SETTINGS +DIFFER.*threshold of 3.*threshold of 2/s,
      );
      expect((await bundleIn("new")).file.settings).to.not.have.property("keys");
    });

    it("refuses to rebuild from another cluster's bundle, and a node refuses a bundle that was rebuilt from an outdated roster", async () => {
      for (const host of ["n1", "aud"]) await joinOn(host, first);
      await create("other");
      await failure(rebuild("new", "aud", copyOn("other")), "ERR_INVALID_ARGUMENT");
      await joinOn("n1", await bundleAfter([{ retire: ["aud"] }]));
      await rebuild("new", "aud", copyOn("aud"));
      await failure(reviewOn("n1", await bundleIn("new")), "ERR_CONFLICT");
    });
  });

  it("shows and installs a new cluster's list of permitted dealers", async () => {
    const custodians: string[] = [];
    for (const name of ["anna", "bert"]) {
      await runThsm(["custodian", "create", "--name", name, "--out", at(name)]);
      custodians.push(at(name, `${name}.custodian.toml`));
    }
    const flags = [
      "--out",
      at("listed"),
      "--name",
      "zones",
      "--token",
      "dns=alice",
      "--dealers",
      "alice",
    ];
    const created = await runThsm([
      "cluster",
      "new",
      ...flags,
      ...parts.map(partLine),
      "--allow-no-spare",
      "--custodians",
      ...custodians,
    ]);
    expect(created.code, created.text).to.equal(0);
    expect(await joinOn("n1", await bundleIn("listed"))).to.match(/dealers +only alice/);
    expect((await readCluster(at("n1", "cluster.toml"))).dealers).to.deep.equal(["alice"]);
  });

  it("lets a new member take a name that only an unapproved roster proposal has used, even if proposal.json is damaged", async () => {
    const [approved, rival] = [
      await identity("operator", "x"),
      await identity("auditor", "x", "y"),
    ];
    const bundle = await bundleAfter([{ add: addedMember(approved) }], [rival]);
    expect(bundle.file.certificates).to.not.have.property("x member");
    await writeFile(at("admin", "proposal.json"), "");
    await refreshBundle(at("admin"), [partLine(approved)]);
    expect(await joinOn("x", await bundleIn("admin"))).to.match(/ADDS +operator x/);

    await saveWorkstation({
      ...(await openWorkstation(at("admin"))),
      parts: [...admin.parts, approved, await identity("node", "z")],
    });
    const { added } = await changeRoster([await identity("auditor", "z", "w")], {
      dir: at("admin"),
      token: [],
      retire: [],
      byHand: true,
    });
    expect(added.map(({ role }) => role)).to.deep.equal(["auditor"]);
  });

  for (const host of ["n1", "alice", "aud", "s1"]) {
    it(`finishes an installation of ${host} that was interrupted at any file write`, async () => {
      const offered =
        host === "s1"
          ? first
          : await bundleAfter([{ tokens: [{ name: "more", clients: ["alice"] }] }]);
      const contents = async (): Promise<string[]> => {
        const names = (await readdir(at(host), { recursive: true })).filter(
          (name) => name.includes(".") && !name.endsWith(".tmp"),
        );
        // The agent's logins are random.
        return await Promise.all(
          names
            .toSorted()
            .map(
              async (name) =>
                name +
                (await text(`${host}/${name}`)).replaceAll(/\bS?U[A-Z2-7]{55,}|[0-9a-f]{64}/g, ""),
            ),
        );
      };
      await cp(at(host), at("fresh"), { recursive: true });
      await joinOn(host, offered);
      const wanted = await contents();
      let writes = 0;
      for (let isStopped = true; isStopped; writes++) {
        await rm(at(host), { recursive: true });
        await cp(at("fresh"), at(host), { recursive: true });
        isStopped = await stopsAt(writes, () => joinOn(host, offered));
        await joinOn(host, offered);
        expect(await contents(), `after ${writes} writes`).to.deep.equal(wanted);
      }
      expect(writes).to.be.above(4);
    });
  }
});

/** Keeps stopped work reachable, because Node.js throws if it collects an open file. */
const abandoned: unknown[] = [];

/** Lets the work complete so many atomic writes, and then never continue. Returns false if it needed no more. */
async function stopsAt(writes: number, work: () => Promise<unknown>): Promise<boolean> {
  const { rename: original } = files;
  let left = writes;
  const stopped = new Promise<boolean>((resolve) => {
    files.rename = (from, to) =>
      left-- > 0
        ? original(from, to)
        : new Promise((wake) => (abandoned.push(wake), resolve(true)));
  });
  syncBuiltinESMExports();
  try {
    return await Promise.race([stopped, work().then(() => false)]);
  } finally {
    files.rename = original;
    syncBuiltinESMExports();
  }
}
