/** @module The bounds and checks of an auditor's copies that need no cluster. */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import type { Msg, NatsConnection, PublishOptions } from "nats";
import { selectionOf } from "../../src/keys/copies/fetch.js";
import { Allowances } from "../../src/keys/copies/store.js";
import { listBackups } from "../../src/keys/custodians/backup-directory.js";
import { backupHash } from "../../src/keys/custodians/backup.js";
import { withAgent, type AgentInput } from "../../src/deployment/agent-permissions.js";
import { permissionsByRole } from "../../src/deployment/nats-permissions.js";
import type { Role } from "../../src/identity/cluster.js";
import type { IdentityKey } from "../../src/identity/identity-key.js";
import { loginKeyOf } from "../../src/streams/connection/login.js";
import { writeFileDurably } from "../../src/identity/secret-file.js";
import { keptBackupsOf } from "../../src/streams/members/member.js";
import {
  mostWanted,
  prefixOf,
  publishWant,
  wantedIn,
  type Keeper,
} from "../../src/streams/channels/backup-relay.js";
import { entryOf, keyOf, rosterCluster } from "../support/rosters.js";

const hash = "ab".repeat(32);

function wantOf(keeper: Keeper, key: IdentityKey): Msg {
  let message: unknown;
  const publish = (subject: string, data: Buffer, options: PublishOptions): void => {
    message = { subject, data, ...options, string: () => data.toString() };
  };
  publishWant({ publish } as unknown as NatsConnection, keeper, key, [hash]);
  return message as Msg;
}

describe("the list of backup files that a keeper asks the others to send", () => {
  const login = loginKeyOf(createUser().getSeed());
  const client = [{ ...entryOf("alice"), login: login.nkey }];
  const token = [{ name: "dns", clients: ["alice"] }];
  const roster = { quorum: 3, archiving: ["aud"] };
  const cluster = rosterCluster({ client, token, roster: { ...roster, backupCopies: true } });

  for (const [keeper, key] of [
    [{ name: "aud", role: "auditor" }, keyOf("aud")],
    [{ name: "alice", role: "client" }, login.key],
  ] as const)
    it(`is accepted only if the ${keeper.role} keeps backups, and has signed and sent the list`, () => {
      const want = wantOf(keeper, key);
      expect(wantedIn(want, cluster)).to.deep.equal([prefixOf(hash)]);
      for (const other of [
        wantOf(keeper, keyOf("eve")),
        wantOf({ ...keeper, role: keeper.role === "client" ? "auditor" : "client" }, key),
        { ...want, reply: "" },
        { ...want, headers: undefined },
      ])
        expect(wantedIn(other as Msg, cluster)).to.equal(undefined);
      expect(wantedIn(want, rosterCluster({ client, token, roster }))).to.equal(undefined);
    });

  it("and the files sent in reply use NATS subjects that only clients and backup-keeping auditors may access", () => {
    const granted = (role: Role, name: string, backupKeepers?: string[]): string[] => {
      const agent = { backupKeepers, nodes: [] } as unknown as AgentInput;
      const { publish, subscribe } = withAgent(agent, role, name, permissionsByRole[role](name));
      return [publish.allow, subscribe.allow].map((subjects) =>
        subjects
          .filter((one) => /^(thsm-backup|[*>])/.test(one))
          .join(" ")
          .replaceAll("thsm-backup.v1.", ""),
      );
    };
    expect(granted("client", "alice", [])).to.deep.equal([
      "need.alice copy.*.alice",
      "need.* copy.alice.* want.* give.alice.*",
    ]);
    expect(granted("auditor", "aud", ["aud"])).to.deep.equal([
      "want.aud give.*.aud",
      "need.* copy.aud.*",
    ]);
    for (const role of ["auditor", "node", "operator"] as const)
      expect(granted(role, "other", ["aud"]), role).to.deep.equal(["", ""]);
    expect(granted("client", "alice")).to.deep.equal(["", ""]);
  });

  it("always names the most urgent files if not all fit, and names each other file sooner or later", () => {
    const all = Array.from({ length: mostWanted + 2 }, (_, i) => `${i}`);
    const lists = Array.from({ length: 10 }, () => selectionOf(all));
    for (const list of lists) expect([list.length, list[0]]).to.deep.equal([mostWanted, "0"]);
    expect(new Set(lists.flat()).size).to.equal(all.length);
  });
});

describe("an auditor's backup directory", () => {
  let directory: string;
  beforeEach(async () => (directory = await mkdtemp(join(tmpdir(), "thsm-copies-"))));
  afterEach(() => rm(directory, { recursive: true }));

  it("is next to the archive", () => {
    const beside = (archive: string): string => keptBackupsOf({ archive }, "/other");
    expect(["/var/lib/thsm-archive", "/var/lib/thsm"].map(beside)).to.deep.equal([
      "/var/lib/thsm-backup",
      "/var/lib/thsm-backup",
    ]);
  });

  it("limits one client's backups to about a fifth of the disk, which leaves space for other clients", () => {
    const [free, file] = [1000 << 20, 1 << 20];
    const allowances = new Allowances(free);
    let files = 0;
    for (; allowances.hasRoom("eve"); files++) allowances.add("eve", file);
    expect([files, allowances.hasRoom("alice")]).to.deep.equal([200, true]);

    const later = new Allowances(800 * file);
    later.count("eve", 200 * file);
    expect(later.hasRoom("eve")).to.equal(false);
  });

  it("is rechecked at once for a changed file, and after a day for an unchanged file", async () => {
    const hashOf = async (name: string): Promise<string | undefined> =>
      (await listBackups(directory)).copies.find((one) => one.name === name)?.hash;
    for (let i = 0; i < 101; i++) await writeFile(join(directory, `${i}.backup`), `${i}\n`);
    expect((await listBackups(directory, AbortSignal.abort())).isComplete).to.equal(false);
    const real = (await hashOf("0.backup"))!;
    await writeFile(join(directory, "1.backup"), "changed\r\n");
    expect(await hashOf("1.backup")).to.equal(backupHash(Buffer.from("changed\n")));

    // To the listing, a wrong hash in its cache is the same as a file that has decayed since.
    const cache = join(directory, ".hashes");
    const text = await readFile(cache, "utf8");
    await writeFile(cache, text.replace(real, hash));
    expect(await hashOf("0.backup")).to.equal(hash);
    await writeFile(cache, text.replace(new RegExp(`${real} \\d+`), `${hash} 1`));
    expect(await hashOf("0.backup")).to.equal(real);
  });

  it("counts as obsolete only while its key's state file shows a newer backup or the key's destruction", async () => {
    const key = "cd".repeat(16);
    const hashes = ["1", "2", "3"].map((text) => backupHash(Buffer.from(`key ${text}\n`)));
    // So many files make the listing use its cache.
    for (let i = 0; i < 101; i++) await writeFile(join(directory, `${i}.backup`), `${i}\n`);
    for (const epoch of [1, 2, 3])
      await writeFile(join(directory, `${key}-${epoch}.backup`), `key ${epoch}\n`);
    const obsoleteIf = async (state: string): Promise<boolean[]> => {
      const flags = { undestroyable: false, locked: false, roundTags: false };
      const fixed = {
        key,
        publicKey: "AA",
        token: "dns",
        label: "",
        id: "aa",
        threshold: 2,
        ...flags,
      };
      const saved = {
        ...fixed,
        state,
        backups: hashes.slice(0, 2),
        time: new Date().toISOString(),
      };
      await writeFileDurably(join(directory, `${key}.state`), JSON.stringify(saved), 0o644);
      await listBackups(directory);
      const { copies } = await listBackups(directory, AbortSignal.abort());
      return hashes.map((one) => copies.find((copy) => copy.hash === one)!.isObsolete);
    };
    expect(await obsoleteIf("active")).to.deep.equal([true, false, false]);
    expect(await obsoleteIf("destroyed")).to.deep.equal([true, true, false]);
    expect(await obsoleteIf("active")).to.deep.equal([true, false, false]);
    expect(await obsoleteIf("damaged")).to.deep.equal([false, false, false]);
  });
});
