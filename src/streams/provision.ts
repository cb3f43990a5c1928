/**
 * @module Creates what is missing of streams and consumers, grows streams on demand, brings those of an
 * earlier version in line where the server lets it, and refuses to go on with one that is not as declared.
 * Run by the provisioner, whose login can create and nothing else unless it is told to for a while.
 */
import {
  JetStreamApiError,
  jetstreamManager,
  type JetStreamManager,
  type StreamConfig,
} from "@nats-io/jetstream";
import { errors, type NatsConnection } from "nats";
import { formatBytes } from "../util/byte-sizes.js";
import { HsmError, reasonOf } from "../errors.js";
import {
  developmentLimits,
  nodeConsumers,
  sizedStreams,
  sizeFlagsLike,
  streamSettings,
  type StreamLimits,
} from "./settings.js";
import { streamNames } from "./subjects.js";

/** What a later version may have changed in a stream that exists: nothing that erases what is kept. */
const migrated = ["max_age", "allow_direct"] as const;
/** Numbers of the JetStream API's errors. */
const apiErrors = {
  noSuitablePeers: 10005,
  temporarilyUnavailable: 10008,
  consumerNotFound: 10014,
  insufficientStorage: 10047,
  streamNotFound: 10059,
} as const;

export interface ProvisionedStream {
  readonly name: string;
  readonly maxBytes: number;
  readonly replicas: number;
  /** "updated": it had the settings of an earlier version. */
  readonly done: "created" | "grown" | "updated" | "unchanged";
  /** An earlier version made it for shorter messages than this one sends, or one on each subject, until it is grown. */
  readonly isOutgrown?: true;
}

export interface Provisioned {
  readonly streams: readonly ProvisionedStream[];
  /** The nodes whose consumers exist now. */
  readonly nodes: readonly string[];
}

export interface ProvisionRules {
  /** Raise the limits of streams that exist; the login must have been allowed to. */
  readonly grow?: boolean;
  /** `replicas` is for a cluster without streams: those of another one keep their number. */
  readonly keepReplicas?: boolean;
}

/**
 * Idempotent. A limit that is not given stays as it is, or gets its default: running this again must not need the
 * same wishes again.
 * @throws HsmError `ERR_BROKER` when the server refuses, or answers with other settings than asked
 * for (older servers drop silently what they do not know)
 */
export async function provision(
  connection: NatsConnection,
  limits: Partial<StreamLimits>,
  nodes: readonly string[],
  replicas: number,
  { grow = false, keepReplicas = false }: ProvisionRules = {},
): Promise<Provisioned> {
  const manager = await jetstreamManager(connection, { checkAPI: false, timeout: 5000 });
  const existing = new Map<string, StreamConfig>();
  for (const name of Object.values(streamNames)) {
    const settings = await settingsOf(manager, name);
    if (settings !== undefined) existing.set(name, settings);
  }
  requireSizes(existing, limits);
  const limitOf = (kind: keyof StreamLimits): number =>
    limits[kind] ?? existing.get(streamNames[kind])?.max_bytes ?? developmentLimits[kind];
  const wanted = {
    requests: limitOf("requests"),
    shares: limitOf("shares"),
    audit: limitOf("audit"),
    keys: limitOf("keys"),
    deals: limitOf("deals"),
  };
  const [first] = existing.values();
  const copies = keepReplicas ? (first?.num_replicas ?? replicas) : replicas;
  const declared = streamSettings(wanted, copies).map(({ name = "", ...all }) => ({
    ...all,
    name,
  }));
  const growth = grow ? growthOf(existing, declared) : new Map<string, Partial<StreamConfig>>();
  const changed = declared.filter((one) => {
    const found = existing.get(one.name);
    return growth.has(one.name) || (found !== undefined && fieldsToMigrate(one, found).length > 0);
  });
  const names = changed.map(({ name }) => name);
  const change: ChangeStream = (name, changes, what) =>
    changing(names, what, async () => (await manager.streams.update(name, changes)).config);
  try {
    // All of them first: one that does not fit is not to keep the others from growing.
    for (const [name, more] of growth) {
      existing.set(name, await change(name, more, `grow ${name}`));
    }
    const streams: ProvisionedStream[] = [];
    for (const settings of declared) {
      const { name, max_bytes: maxBytes = 0 } = settings;
      const found = existing.get(name);
      const made = await make(manager, settings, found, change);
      const isOutgrown = found !== undefined && (isShorter(settings, found) || isWriteOnce(found));
      streams.push({
        name,
        maxBytes,
        replicas: copies,
        done: growth.has(name) ? "grown" : made,
        ...(isOutgrown ? { isOutgrown } : {}),
      });
    }
    await makeConsumers(manager, nodes);
    return { streams, nodes };
  } catch (error) {
    throw explained(error, wanted, copies);
  }
}

/** A lost stream of a large cluster must not come back with the default capacity, which would soon stop signing. */
function requireSizes(
  existing: ReadonlyMap<string, StreamConfig>,
  limits: Partial<StreamLimits>,
): void {
  const sizeOf = (kind: keyof StreamLimits): number | undefined =>
    existing.get(streamNames[kind])?.max_bytes;
  const unsized = sizedStreams.filter((kind) => (sizeOf(kind) ?? limits[kind]) === undefined);
  const sizes = Object.fromEntries(sizedStreams.map((kind) => [kind, sizeOf(kind)]));
  const flags = sizeFlagsLike(sizes, unsized);
  if (flags === "") return;
  const names = unsized.map((kind) => streamNames[kind]).join(", ");
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `cannot create ${names} with the default capacity, because the other streams are larger: specify the previous capacity, or ${flags}, which is in proportion to the others`,
  );
}

/** Whether servers start, or have yet to find each other and choose a leader. */
export function isPassing(error: unknown): boolean {
  if (!(error instanceof HsmError)) return false;
  const { code, cause } = error;
  if (cause instanceof JetStreamApiError) {
    const { noSuitablePeers, temporarilyUnavailable } = apiErrors;
    return cause.code === noSuitablePeers || cause.code === temporarilyUnavailable;
  }
  return (
    code === "ERR_BROKER_UNREACHABLE" ||
    cause instanceof errors.TimeoutError ||
    // Not exported by the library.
    (cause instanceof Error && cause.name === "JetStreamNotEnabled")
  );
}

/** What grows, by the stream's name. Only ever upwards: a smaller limit would erase what lies above it. */
function growthOf(
  existing: ReadonlyMap<string, StreamConfig>,
  declared: readonly NamedStream[],
): Map<string, Partial<StreamConfig>> {
  const growth = new Map<string, Partial<StreamConfig>>();
  for (const { name, max_bytes = 0, max_msg_size = 0 } of declared) {
    const now = existing.get(name);
    if (now === undefined || name === streamNames.deals) continue;
    const isEnough = now.max_bytes >= max_bytes && now.max_msg_size >= max_msg_size;
    if (isEnough && !isWriteOnce(now)) continue;
    growth.set(name, {
      max_bytes: Math.max(now.max_bytes, max_bytes),
      max_msg_size: Math.max(now.max_msg_size, max_msg_size),
      ...(isWriteOnce(now) ? { max_msgs_per_subject: -1, discard_new_per_subject: false } : {}),
    });
  }
  return growth;
}

function isWriteOnce(settings: StreamConfig): boolean {
  return settings.max_msgs_per_subject === 1;
}

/** The server's refusal, with what to do about it. */
function explained(error: unknown, wanted: StreamLimits, copies: number): unknown {
  if (!(error instanceof HsmError) || !(error.cause instanceof JetStreamApiError)) return error;
  if (error.cause.code !== apiErrors.insufficientStorage) return error;
  const sum = Object.values(wanted).reduce((total: number, limit: number) => total + limit, 0);
  const advice = `with replication factor ${copies}, the streams reserve ${formatBytes(sum * copies)}: choose smaller limits, or raise max_file for jetstream and for account THSM in server.conf, keeping it below the free disk space`;
  return new HsmError("ERR_BROKER", `${error.message}; ${advice}`, { cause: error });
}

async function makeConsumers(manager: JetStreamManager, nodes: readonly string[]): Promise<void> {
  const outdated: string[] = [];
  for (const node of nodes) {
    for (const [stream, wanted] of nodeConsumers(node)) {
      const name = wanted.durable_name ?? "";
      const what = `consumer ${name} of ${stream}`;
      const found = await policyOf(manager, stream, name);
      if (found === undefined || found === wanted.deliver_policy) {
        await attempt(`create ${what}`, () => manager.consumers.add(stream, wanted));
      } else {
        outdated.push(`${what} (deliver_policy ${found}, expected ${wanted.deliver_policy})`);
      }
    }
  }
  if (outdated.length > 0) {
    throw new HsmError(
      "ERR_BROKER",
      `these consumers have outdated settings that NATS cannot change in place: ${outdated.join(", ")}; ` +
        "remove them and run thsm provision again (docs/troubleshooting.md, “Recreate a node's consumer”)",
    );
  }
}

/** Returns the stream's new settings. */
type ChangeStream = (
  name: string,
  changes: Partial<StreamConfig>,
  what: string,
) => Promise<StreamConfig>;

/**
 * Changes a stream that exists. The provisioner may do so only while it is allowed to. `streams` are all that the
 * command is going to change, so that the administrator allows them in one go.
 * @throws HsmError `ERR_BROKER` that says what to allow
 */
export async function changing<T>(
  streams: readonly string[],
  what: string,
  action: () => Promise<T>,
): Promise<T> {
  try {
    return await action();
  } catch (cause) {
    const reason = reasonOf(cause);
    const calls = streams.map((name) => `"$JS.API.STREAM.UPDATE.${name}"`).join(", ");
    const advice = /permission/i.test(reason)
      ? `; temporarily add ${calls} to the provisioner's publish permissions in server.conf, reload the servers, and run this command again`
      : "";
    throw new HsmError("ERR_BROKER", `cannot ${what}: ${reason}${advice}`, { cause });
  }
}

type NamedStream = Partial<StreamConfig> & { readonly name: string };

async function make(
  manager: JetStreamManager,
  wanted: NamedStream,
  found: StreamConfig | undefined,
  change: ChangeStream,
): Promise<"created" | "updated" | "unchanged"> {
  const { name } = wanted;
  if (found === undefined) {
    // The library writes to what it is given.
    const made = await attempt(`create stream ${name}`, () => manager.streams.add({ ...wanted }));
    requireSame(wanted, made.config);
    return "created";
  }
  const old = fieldsToMigrate(wanted, found);
  const { max_age = 0, allow_direct = false, max_msg_size = 0 } = wanted;
  const same = { max_age, allow_direct, ...(isShorter(wanted, found) ? { max_msg_size } : {}) };
  requireSame(wanted, { ...found, ...same });
  if (old.length === 0) return "unchanged";
  const settings = old.map((field) => `${field} = ${String(found[field] ?? false)}`);
  const what = `update stream ${name}, which an earlier version created (${settings.join(", ")})`;
  const updated = await change(name, { max_age, allow_direct }, what);
  requireSame(wanted, { ...updated, ...same });
  return "updated";
}

function fieldsToMigrate(wanted: NamedStream, found: StreamConfig): (typeof migrated)[number][] {
  return migrated.filter((field) => (found[field] || false) !== (wanted[field] || false));
}

/** One of an earlier version may take shorter messages only, until it is grown. */
function isShorter({ max_msg_size = 0 }: NamedStream, found: StreamConfig): boolean {
  return found.max_msg_size > 0 && found.max_msg_size < max_msg_size;
}

/**
 * Undefined when there is no such stream. Creating one that exists would succeed too, and date it anew: after their
 * next restart three servers say that it was made then, and nodes take it for another stream and refuse to sign.
 */
async function settingsOf(
  manager: JetStreamManager,
  name: string,
): Promise<StreamConfig | undefined> {
  return await attempt(`look up stream ${name}`, async () => {
    try {
      return (await manager.streams.info(name)).config;
    } catch (error) {
      if (error instanceof JetStreamApiError && error.code === apiErrors.streamNotFound)
        return undefined;
      throw error;
    }
  });
}

async function policyOf(
  manager: JetStreamManager,
  stream: string,
  name: string,
): Promise<string | undefined> {
  return await attempt(`look up consumer ${name} of ${stream}`, async () => {
    try {
      return (await manager.consumers.info(stream, name)).config.deliver_policy;
    } catch (error) {
      if (error instanceof JetStreamApiError && error.code === apiErrors.consumerNotFound)
        return undefined;
      throw error;
    }
  });
}

function requireSame(wanted: NamedStream, got: StreamConfig): void {
  const actual = new Map<string, unknown>(Object.entries(got));
  for (const [field, value] of Object.entries(wanted)) {
    // The server leaves out what is false.
    const found = actual.get(field) ?? false;
    if (JSON.stringify(found) !== JSON.stringify(value)) {
      const advice =
        field === "max_bytes"
          ? "; use --grow to raise the limit of an existing stream; a limit cannot be lowered"
          : "";
      throw new HsmError(
        "ERR_BROKER",
        `stream ${wanted.name}: expected ${field} = ${JSON.stringify(value)}, got ${JSON.stringify(found)}${advice}`,
      );
    }
  }
}

async function attempt<T>(what: string, action: () => Promise<T>): Promise<T> {
  try {
    return await action();
  } catch (cause) {
    const advice =
      cause instanceof errors.TimeoutError
        ? "; JetStream has no leader until most NATS servers run and reach each other"
        : /permission/i.test(reasonOf(cause))
          ? "; install the current server.conf on every NATS server, and reload it"
          : "";
    throw new HsmError("ERR_BROKER", `cannot ${what}: ${reasonOf(cause)}${advice}`, { cause });
  }
}
