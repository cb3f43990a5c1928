/**
 * @module The one way to wait until a cluster is at rest. A call returns as soon as it has its signatures, so late answers,
 * the answers' storage and the client's result may all follow. Every cluster fixture offers this as `settled()`.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { openLive, type LiveStreams } from "../../src/audit/auditor.js";
import { readNodeConfig, type NodeConfig } from "../../src/node/config.js";
import { readMarker } from "../../src/node/storage/backlog.js";
import { listSegments, parseLine } from "../../src/streams/files/journal-segments.js";
import { StreamReader } from "../../src/streams/access/read.js";
import type { StoredMessage } from "../../src/streams/wire/envelope.js";
import { readRequests, readShares } from "../../src/streams/wire/open.js";
import type { SignRequest } from "../../src/streams/wire/requests.js";
import type { KeptStream } from "../../src/streams/wire/subjects.js";
import { eventually } from "./eventually.js";

/** Longer than the life of any request that a node accepts. */
const defaultTimeoutMs = 150_000;

/**
 * Waits until each unexpired request has its client's result and the answer of each running node that it asks, and until those
 * nodes have stored their journals. Later requests do not count, so a name server may keep signing.
 * `root` is a directory above the nodes' configuration files.
 */
export async function settled(
  root: string,
  auditorConfig: string,
  timeoutMs: number = defaultTimeoutMs,
): Promise<void> {
  const live = await openLive(auditorConfig);
  const untilNone = async (pending: () => Promise<string[]>): Promise<void> => {
    let left: string[] = [];
    const isAtRest = async (): Promise<boolean> => {
      // A stream may be electing its leader.
      left = await pending().catch((error: unknown) => [String(error)]);
      return left.length === 0;
    };
    await eventually("rest", isAtRest, timeoutMs).catch(() => {
      throw new Error(`the cluster is not at rest: ${left.slice(0, 5).join("; ")}`);
    });
  };
  try {
    const signings = new Signings(live);
    await untilNone(async () => signings.pending(await runningNodes(root)));
    const ends = new Map<string, number>();
    await untilNone(async () => unstored(await runningNodes(root), ends));
  } finally {
    await live.connection.close();
  }
}

/** Waits only if the words are those of a `thsm` command that judges or counts the live audit log. */
export async function settledForAudit(
  root: string,
  words: readonly string[],
  env: NodeJS.ProcessEnv = {},
): Promise<void> {
  const line = words.join(" ");
  if (!/\baudit (verify|export|zone|report|archive --now)/.test(line)) return;
  if (/ --(offline|server|dir|help)\b/.test(line)) return;
  const flag = words.indexOf("--as");
  const config = flag < 0 ? env["THSM_AUDITOR_CONFIG"] : words[flag + 1];
  if (config !== undefined) await settled(root, config);
}

class Signings {
  readonly #live: LiveStreams;
  readonly #reader: StreamReader;
  readonly #positions = new Map<KeptStream, number>();
  readonly #requests: SignRequest[] = [];
  /** The ids of the requests with a result, and of the closed sessions. */
  readonly #closed = new Set<unknown>();
  /** The sessions with any event. A request that a test has written itself has none, and gets no result. */
  readonly #sessions = new Set<unknown>();
  /** `rid party` */
  readonly #answered = new Set<string>();
  /** `key epoch party` → node, as earlier answers show. */
  readonly #nodes = new Map<string, string>();

  constructor(live: LiveStreams) {
    this.#live = live;
    this.#reader = new StreamReader(live.connection);
  }

  async pending(running: readonly NodeConfig[]): Promise<string[]> {
    if (!this.#positions.has("THSM_REQ"))
      await this.#read("THSM_REQ", (one) =>
        this.#requests.push(...readRequests(one).map(({ body }) => body)),
      );
    const current = this.#requests.filter(({ expires }) => {
      const leftMs = Date.parse(expires) - Date.now();
      return leftMs > 0 && leftMs < defaultTimeoutMs;
    });
    if (current.length === 0) return [];
    await this.#read("THSM_SHARE", (message) => {
      for (const { rid, key, epoch, party, node } of readShares(message)) {
        this.#answered.add(`${rid} ${party}`);
        this.#nodes.set(`${key} ${epoch} ${party}`, node);
      }
    });
    await this.#read("THSM_AUDIT", ({ payload }) => {
      const { type, rid, session } = JSON.parse(Buffer.from(payload).toString());
      this.#sessions.add(session);
      if (type === "result" || type === "failure") this.#closed.add(rid);
      if (type === "session-closed") this.#closed.add(session);
    });
    const names = running.map(({ name }) => name);
    return current.flatMap((request) => this.#lacking(request, names));
  }

  #lacking(request: SignRequest, running: readonly string[]): string[] {
    const { kind, client, session, rid, of = rid, key, epoch, parties } = request;
    const silent = parties.filter((party) => {
      // A party that has never answered can be any node.
      const nodes = [
        this.#nodes.get(`${key} ${epoch} ${party}`) ??
          this.#live.cluster.parties.map(({ name }) => name),
      ].flat();
      return !this.#answered.has(`${rid} ${party}`) && nodes.every((one) => running.includes(one));
    });
    const isOpen =
      kind !== "explain" &&
      this.#sessions.has(session) &&
      !this.#closed.has(of) &&
      !this.#closed.has(session);
    return [
      ...silent.map((party) => `party ${party} has not answered ${rid}`),
      ...(isOpen ? [`${client} has stored no result of ${of}`] : []),
    ];
  }

  async #read(stream: KeptStream, take: (message: StoredMessage) => unknown): Promise<void> {
    const { first = 1, last = 0 } = (await this.#reader.state(stream)) ?? {};
    const from = Math.max(first, (this.#positions.get(stream) ?? 0) + 1);
    for await (const entry of this.#reader.replay(stream, from, last)) {
      try {
        if ("message" in entry) take(entry.message);
      } catch {
        // Tests publish junk, which nobody answers.
      }
    }
    this.#positions.set(stream, last);
  }
}

/** `ends` keeps the end of each journal as of the first call. */
async function unstored(
  nodes: readonly NodeConfig[],
  ends: Map<string, number>,
): Promise<string[]> {
  const left = [];
  for (const { name, dataDir } of nodes) {
    const end = ends.get(dataDir) ?? (await journalEnd(dataDir));
    ends.set(dataDir, end);
    const stored = (await readMarker(join(dataDir, "published"))) ?? 0;
    if (stored < end) left.push(`${name} has stored ${stored} of its ${end} messages`);
  }
  return left;
}

async function journalEnd(dataDir: string): Promise<number> {
  const segment = (await listSegments(join(dataDir, "journal"))).at(-1);
  if (segment === undefined) return 0;
  const line = readFileSync(segment.path, "utf8").split("\n").at(-2);
  return line === undefined ? segment.first - 1 : parseLine(line, segment.path).n;
}

/** The fixtures start nodes in several ways, so this asks the kernel. A frozen node does not count. */
function runningNodes(root: string): Promise<NodeConfig[]> {
  const files = readdirSync("/proc").flatMap((pid) => {
    try {
      const command = readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", "\n");
      const [, file = ""] = /(?:thsm-node|node\/main)\.js\n[^]*?--config\n(.*)/.exec(command) ?? [];
      if (!file.startsWith(`${root}/`)) return [];
      return readFileSync(`/proc/${pid}/stat`, "utf8").includes(") T ") ? [] : file;
    } catch {
      return [];
    }
  });
  return Promise.all(files.map((file) => readNodeConfig(file)));
}
