/** @module Plans the redeal of keys, and runs it for those that need no new guard first. */
import { isDeepStrictEqual } from "node:util";
import type {
  KeyInfo,
  RedealWish,
  HsmClient,
  RedealOptions,
  RedealResult,
} from "../../client/index.js";
import { HsmError } from "../../base/errors.js";
import { oneLine } from "../../base/util/one-line.js";
import { prepareMove } from "../ceremony/guard-drafts.js";
import { printMessage, printWarning } from "../../base/process/terminal.js";
import { resharingWarnings } from "./views/changes.js";
import { spareWarning } from "../../client/keys/key-loss.js";
import { activeKeys } from "./select.js";
import { newBackupWarnings } from "../backup/backups.js";
import { noteUncopiedBackup } from "../backup/copy-notice.js";

interface ResumedRun {
  /** When it began. */
  readonly resume?: number;
  readonly custodians?: readonly string[];
  readonly dealer?: boolean;
}

/** Receives the number of keys that will change, and the ids of those that need no dealer. */
export type OnPlanned = (keys: number, reshared?: ReadonlySet<string>) => void;

/** A guarded key that needs a new guard has a failure as its result, and its statement is written to `dir`. */
export async function redealKeys(
  client: HsmClient,
  options: RedealOptions,
  dir: string | undefined,
  onPlanned: OnPlanned,
): Promise<RedealResult[]> {
  const { wishes: requests, lost = [], usesDealer = false } = options;
  if (requests.length === 0)
    throw new HsmError("ERR_UNKNOWN_KEY", "there are no keys to redeal on this client");
  const keys = new Map((await activeKeys(client)).map((key) => [key.keyId, key]));
  const chosen = requests.flatMap(({ keyId }) => keys.get(keyId) ?? []);
  requireEffect(lost, chosen);
  for (const warning of resharingWarnings(chosen, usesDealer)) printMessage(oneLine(warning));
  const backup = options.backup === undefined ? {} : { backup: options.backup };
  const deferred: RedealResult[] = [];
  for (const request of requests) {
    const key = keys.get(request.keyId);
    if (key === undefined) continue;
    const warning = spareWarning(key, request);
    if (warning !== undefined) printMessage(oneLine(warning));
    const terms = { ...request, lost, usesDealer, ...backup };
    const failure = await prepareMove(client, key, terms, dir);
    if (failure === undefined) continue;
    const { keyId, epoch, threshold, parties: nodes } = key;
    deferred.push({ keyId, epoch, threshold, nodes, pending: [], unconfirmed: [], failure });
  }
  const deferredIds = new Set(deferred.map(({ keyId }) => keyId));
  const due = requests.filter(({ keyId }) => !deferredIds.has(keyId));
  onPlanned(due.length, new Set(usesDealer ? [] : chosen.map(({ keyId }) => keyId)));
  const results = await client.redealKeys({ ...options, wishes: due, onWarning: printWarning });
  if (options.backup !== undefined) {
    const done = results.filter((one) => one.failure === undefined).map(({ keyId }) => keyId);
    for (const warning of await newBackupWarnings(client, done)) printMessage(warning);
    if (done.length > 0) noteUncopiedBackup(client);
  }
  return [...results, ...deferred];
}

/** @throws HsmError `ERR_UNKNOWN_KEY` if `old` holds none of the keys */
export function replacementsOf(keys: readonly KeyInfo[], old: string, next: string): RedealWish[] {
  const held = keys.filter(({ parties }) => parties.includes(old));
  if (held.length === 0) {
    throw new HsmError(
      "ERR_UNKNOWN_KEY",
      `node ${old} holds no share of any key of this client's tokens`,
    );
  }
  return held.map(({ keyId, parties }) => ({
    keyId,
    nodes: parties.map((name) => (name === old ? next : name)),
  }));
}

/** Whether the run that is resumed has redealt the key. Its new shares alone could also come from a refresh. */
export function isFinished(
  key: KeyInfo,
  { nodes, threshold = key.threshold, clients = key.policy.clients }: Omit<RedealWish, "keyId">,
  { resume = Infinity, custodians, dealer }: ResumedRun,
): boolean {
  const isNew = (time = ""): boolean => Date.parse(time) > resume;
  return (
    isNew(key.dealtAt) &&
    isDeepStrictEqual(
      [key.parties, key.threshold, key.policy.clients],
      [nodes, threshold, clients],
    ) &&
    (custodians === undefined || isNew(key.backup?.time)) &&
    (dealer !== true || key.exposures.some(({ time, isCertain }) => isCertain && isNew(time)))
  );
}

/** A guard's own list is accepted, because the command is repeated with the same flags after that guard's move. */
export function requireEffect(
  lost: readonly string[],
  keys: readonly Pick<KeyInfo, "parties" | "older" | "guard">[],
): void {
  const known = keys.flatMap(({ parties, older, guard }) =>
    parties.concat(...older.map(({ nodes }) => nodes), guard?.statement.move?.lost ?? []),
  );
  const other = lost.find((node) => !known.includes(node));
  if (other === undefined) return;
  throw new HsmError(
    "ERR_INVALID_ARGUMENT",
    `--lost ${other} has no effect, because that node has no share of these keys or is already declared lost: check the name with thsm key show, or leave it out`,
  );
}
