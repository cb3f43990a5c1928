/** @module Which backup files a keeper sends to a client. test/system/keys/backup-copies.test.ts has the exchange itself. */
import { mkdtemp, readdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createUser } from "@nats-io/nkeys";
import { expect } from "chai";
import type { Msg, NatsConnection } from "nats";
import { silentLogger } from "../../src/base/log.js";
import { BackupServer } from "../../src/keys/copies/serve.js";
import type { KeyLog } from "../../src/keys/current-backups.js";
import { backupHash } from "../../src/keys/custodians/backup.js";
import { readBackupFile } from "../../src/keys/custodians/joint-backup.js";
import { publishWant } from "../../src/streams/channels/backup-relay.js";
import { loginKeyOf } from "../../src/streams/connection/login.js";
import { releasedFolder } from "../released/releases.js";
import { entryOf, rosterCluster } from "../support/rosters.js";
import { succeed } from "../support/run.js";

interface Listed {
  /** Default: the key that the file names. */
  readonly keyId?: string;
  readonly token?: string;
  readonly state?: string;
  readonly clients?: string[];
  readonly hash?: string;
}

describe("a keeper of backups that a client asks for a file", () => {
  const login = loginKeyOf(createUser().getSeed());
  let root: string, directory: string, bytes: Buffer;
  before(async () => {
    root = await mkdtemp(join(tmpdir(), "thsm-keeper-"));
    const archive = join(releasedFolder, "0.7.0-roster.tar.gz");
    await succeed("tar", ["-C", root, "-xzf", archive, "./ns-state/backup"]);
    directory = join(root, "ns-state/backup");
    const name = (await readdir(directory)).find((one) => one.endsWith(".backup"))!;
    bytes = await readFile(join(directory, name));
  });
  after(() => rm(root, { recursive: true }));

  /** `usable` is the asker's token, where `own` stands for the file's. */
  async function sends(usable: string, ...listed: Listed[]): Promise<boolean> {
    const file = readBackupFile(bytes);
    const cluster = rosterCluster({
      client: [{ ...entryOf("eve"), login: login.nkey }],
      token: [{ name: usable === "own" ? file.token : usable, clients: ["eve"] }],
      roster: { quorum: 3, archiving: ["aud"], backupCopies: true },
    });
    const [table, backups] = [new Map(), new Map()];
    for (const one of listed) {
      const { keyId = file.key, token = file.token, state = "active", clients } = one;
      const outline = { proposal: { token, clients } };
      table.set(keyId, { summary: { state }, group: { outline }, outline });
      backups.set(keyId, { hash: one.hash ?? backupHash(bytes), activeAt: "2027-01-01" });
    }
    const sent: unknown[] = [];
    const listeners: ((error: null, message: Msg) => void)[] = [];
    const connection = {
      isClosed: () => false,
      isDraining: () => false,
      subscribe: (_: string, { callback }: { callback: never }) => {
        listeners.push(callback);
        return { isClosed: () => true };
      },
      publish(subject: string, data: Buffer, options?: object): void {
        if (options === undefined) return void sent.push(data);
        const message = { subject, data, ...options, string: () => data.toString() };
        listeners[0]!(null, message as unknown as Msg);
      },
    } as unknown as NatsConnection;
    const keys = { table, times: { backups } } as unknown as KeyLog;
    const self = { name: "aud", role: "auditor" } as const;
    const server = new BackupServer({ self, directory, cluster, connection, keys }, silentLogger);
    publishWant(connection, { name: "eve", role: "client" }, login.key, [backupHash(bytes)]);
    // The server's timers do not keep a process alive.
    const alive = setInterval(() => undefined, 1000);
    await server.drain().finally(() => clearInterval(alive));
    return sent.length > 0;
  }

  it("sends only the current backup of an active key with which that client may sign", async () => {
    const forged = { keyId: "ee".repeat(16) };
    const verdicts = await Promise.all([
      sends("own", {}),
      sends("own", { state: "destroyed" }, forged),
      sends("own"),
      sends("own", { state: "destroyed" }),
      sends("own", { hash: "00".repeat(32) }),
      sends("own", { clients: ["ceremony"] }),
      sends("web", {}),
      // The client has recorded the file's hash for a key of its own.
      sends("web", {}, { ...forged, token: "web" }),
      sends("own", { clients: ["ceremony"] }, forged),
    ]);
    // The second is a key that was restored under a new id.
    expect(verdicts).to.deep.equal([true, true, ...Array(7).fill(false)]);
  });
});
