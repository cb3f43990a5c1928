/**
 * @module The ground truth of a run: what was signed, what lies on each disk, and what people have approved or ordered.
 * It is gathered from messages and files, and uses none of the product's rules.
 */
import { createDecipheriv, hkdfSync } from "node:crypto";
import type { SignedMessage, StoredMessage } from "../../src/streams/wire/envelope.js";
import type { KeptShare } from "../../src/identity/approvals/requests.js";
import type { Disk } from "./disk.js";
import { bodyOf, type Body } from "./members.js";
import { numbersOf } from "./scheme.js";

export interface Dealing {
  readonly hash: string;
  readonly body: Body;
  /** The dealing that it was made from. */
  readonly base: Dealing | undefined;
  readonly isRestored: boolean;
  /** Its parties, except those that were absent from a joint generation. */
  readonly receivers: readonly string[];
  /** Some client has signed its activation. */
  wasActivated: boolean;
}

/** A key whose dealer has reported success. */
export interface Key {
  /** Of its `proposed` event, which in a joint generation is no dealing. */
  readonly hash: string;
  readonly first: Dealing;
  readonly isUndestroyable: boolean;
  /** THSM_KEY as its dealer had read it then. */
  readonly history: readonly StoredMessage[];
  /** All its honest holders have read that history. */
  isEstablished: boolean;
  /** An honest node has erased a share with authority, so the key may be beyond revival. */
  isEnding: boolean;
  /** A client has reported that it made this session key permanent. */
  isPermanent: boolean;
}

export class NodeFacts {
  /** The dealings of which its disk has a share. */
  shares: Set<Dealing> = new Set<Dealing>();
  /** The dealings whose shares it has erased with authority. */
  readonly excused: Set<Dealing> = new Set<Dealing>();
  /** Only joint dealings. */
  readonly accepted: Set<Dealing> = new Set<Dealing>();
  readonly confirmed: Set<Dealing> = new Set<Dealing>();
  /** The dealings for which it has published a proof of its share. */
  readonly proved: Set<Dealing> = new Set<Dealing>();
  /** The first dealings from which it has withdrawn. */
  readonly rejected: Set<Dealing> = new Set<Dealing>();
  readonly reportedErased: Set<Dealing> = new Set<Dealing>();
  /** The causes for which it must never erase a share: it has promised that, or taken an order to keep the share. */
  readonly closed: Set<string> = new Set<string>();
  /** The redeal requests that its administrator has approved. */
  readonly approved: Set<string> = new Set<string>();
  /** Those that the attacker has approved in its name. */
  readonly forgedApprovals: Set<string> = new Set<string>();
  /** By key: its administrator's order, until the node has taken it. */
  readonly orders: Map<string, { action: "erase" | "keep"; share: KeptShare }> = new Map();
  /** The newest event that it has had time to remember. */
  known: StoredMessage | undefined;
  /** How many events its process has had time to act on. */
  digested = 0;
}

export class Ledger {
  readonly keys: Key[] = [];
  /** By hash. */
  readonly dealings: Map<string, Dealing> = new Map<string, Dealing>();
  /** Every event that anybody has signed, by hash. */
  readonly events: Map<string, Body> = new Map<string, Body>();
  /** Every client that any cluster.toml has listed in the token. */
  readonly everMembers: Set<string> = new Set<string>();
  /** By dealing: the nodes whose shares the attacker has. */
  readonly stolen: Map<Dealing, Set<string>> = new Map<Dealing, Set<string>>();
  /** The one-time keys whose private halves the attacker has. */
  readonly attackerKeys: Set<string> = new Set<string>();
  /** The one-time key of a `joint-ready` → its `joint-proposed`. */
  readonly attempts: Map<string, Body | undefined> = new Map<string, Body | undefined>();
  /** The numbers of the dealings that the attacker has made up. Their shares do not hold the key. */
  readonly forged: Set<string> = new Set<string>();
  /** Honest nodes have read different events at one position of THSM_KEY. */
  haveDiverged = false;
  readonly #confirmations = new Set<string>();
  readonly #firstRead: string[] = [];
  readonly #nodes = new Map<string, NodeFacts>();
  readonly #byNumbers = new Map<string, Dealing>();
  readonly #opened = new WeakMap<Buffer, Dealing | undefined>();

  of(node: string): NodeFacts {
    const facts = this.#nodes.get(node) ?? new NodeFacts();
    this.#nodes.set(node, facts);
    return facts;
  }

  signed(message: SignedMessage): void {
    const { hash } = message;
    if (this.events.has(hash)) return;
    const body = bodyOf(message);
    this.events.set(hash, body);
    if (body.type === "joint-ready")
      this.attempts.set(body.sealingKey, this.events.get(body.proposal));
    if (Object.hasOwn(body, "public")) {
      const request = this.events.get(body.redeal ?? body.joint ?? "");
      const base = this.dealings.get(request?.proposal ?? "");
      const isRestored = request?.restores !== undefined;
      const receivers = body.parties.filter(
        (_, index) => body.purpose !== "generation" || request?.dealers.includes(index + 1),
      );
      const dealing = { hash, body, base, isRestored, receivers, wasActivated: false };
      this.dealings.set(hash, dealing);
      this.#byNumbers.set(body.public, dealing);
    }
    const dealing = this.dealings.get(body.proposal);
    if (dealing !== undefined && body.type.endsWith("activated")) dealing.wasActivated = true;
  }

  /** An honest node has read this event. */
  read({ seq, hash }: StoredMessage): void {
    if ((this.#firstRead[seq] ??= hash) !== hash) this.haveDiverged = true;
  }

  generated(
    hash: string,
    dealing: string,
    history: readonly StoredMessage[],
    isUndestroyable: boolean,
  ): void {
    const first = this.dealings.get(dealing);
    if (first === undefined) throw new Error(`nobody has proposed ${hash}`);
    // A client of the token has destroyed the key before its dealer learned of the activation.
    const isDestroyed = [...this.events.values()].some(
      ({ type, proposal, client = "" }) =>
        type === "destroyed" && proposal === hash && this.everMembers.has(client),
    );
    if (
      isDestroyed &&
      [...this.#nodes.values()].some(({ reportedErased }) => reportedErased.has(first))
    )
      return;
    const state = { isEstablished: false, isEnding: false, isPermanent: false };
    this.keys.push({ hash, first, isUndestroyable, history: [...history], ...state });
  }

  keyOf(dealing: Dealing): Key | undefined {
    if (dealing.base !== undefined) return this.keyOf(dealing.base);
    return this.keys.find(({ first }) => first === dealing);
  }

  /** The joint dealings that all their receivers have confirmed. */
  get settled(): Dealing[] {
    return [...this.dealings.values()].filter(
      (one) =>
        one.body.joint !== undefined &&
        one.receivers.every((node) => this.#confirmations.has(`${one.hash} ${node}`)),
    );
  }

  /** A node's own process has confirmed a dealing with a valid proof. */
  proved(node: string, dealing: string): void {
    this.#confirmations.add(`${dealing} ${node}`);
  }

  dealingsOf(key: Key): Dealing[] {
    return [...this.dealings.values()].filter((one) => this.keyOf(one) === key);
  }

  dealingOfShare(share: Buffer): Dealing | undefined {
    return this.#byNumbers.get(numbersOf(share));
  }

  steal(dealing: Dealing, node: string): void {
    this.stolen.set(dealing, (this.stolen.get(dealing) ?? new Set<string>()).add(node));
  }

  /** `usable`: under their proper names. `durable`: the same after a power cut. `any`: also drafts, synced or not. */
  sharesOn(disk: Disk, which: "usable" | "durable" | "any"): Set<Dealing> {
    const present = [...disk.files].map(([path, { bytes }]) => [path, bytes] as const);
    const files = [
      ...(which === "durable" ? [] : present),
      ...(which === "usable" ? [] : disk.durable()),
    ];
    const found = new Set<Dealing>();
    for (const [path, bytes] of files) {
      if (!path.startsWith("/keys/") || (which !== "any" && !path.endsWith(".share"))) continue;
      // A conversion writes a share's file before the secret that opens it.
      if (this.#opened.get(bytes) === undefined)
        this.#opened.set(bytes, this.#open(disk, path, bytes));
      const dealing = this.#opened.get(bytes);
      if (dealing !== undefined) found.add(dealing);
    }
    return found;
  }

  /** Decrypts a share file as docs/reference/formats.md describes it, whatever its name says of its dealing. */
  #open(disk: Disk, path: string, bytes: Buffer): Dealing | undefined {
    const secret = secretOn(disk);
    if (secret === undefined || bytes.subarray(0, 6).toString() !== "THSMKS") return undefined;
    const info = `thsm/v1 key share\0${path.slice("/keys/".length).slice(0, 32)}`;
    const key = Buffer.from(hkdfSync("sha256", secret, bytes.subarray(8, 24), info, 32));
    const plain = decrypted(key, bytes);
    return this.dealingOfShare(
      bytes[7] === 2 ? decrypted(plain.subarray(0, 32), plain.subarray(32)) : plain,
    );
  }
}

export function nameOf({ body, hash }: Dealing): string {
  return `key ${body.key.slice(0, 4)} epoch ${body.epoch} (${hash.slice(0, 6)})`;
}

function secretOn({ files }: Disk): Buffer | undefined {
  const file = (files.get("/secret.next") ?? files.get("/secret"))?.bytes;
  if (file === undefined || file.length <= 32) return file;
  const { salt, sealed } = JSON.parse(file.toString()) as { salt: string; sealed: string };
  const [sealingKey, info] = [files.get("/thsm-seal")!.bytes, "thsm/v1 node secret sealed"];
  const key = Buffer.from(hkdfSync("sha256", sealingKey, Buffer.from(salt, "base64url"), info, 32));
  const decipher = createDecipheriv("aes-256-gcm", key, Buffer.alloc(12));
  return decipher.update(Buffer.from(sealed, "base64url").subarray(0, -16));
}

function decrypted(key: Buffer, file: Buffer): Buffer {
  return createDecipheriv("aes-256-gcm", key, file.subarray(24, 36)).update(file.subarray(36, -16));
}
