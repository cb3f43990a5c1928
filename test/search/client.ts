/** @module The messages with which a key is generated and changed. All events up to a dealing's public record form one message. */
import { createPrivateKey, createPublicKey, sign } from "node:crypto";
import { custodianApprovalBytes } from "../../src/identity/custodian.js";
import { holderNames } from "../../src/keys/dealing.js";
import { nextEpoch } from "../../src/keys/epochs.js";
import { recordedTerms, hashView } from "../../src/keys/joint.js";
import { jointsOf, type KeyRecord, type RedealRequest } from "../../src/keys/key-record.js";
import { wireName } from "../../src/streams/wire/keys.js";
import { recordAfter, type Message } from "./history.js";
import { idealScheme } from "./proofs.js";

/** The first three are joint dealings. Nobody approves a `catch-up`. The others have a dealer. */
export type Change =
  | "refresh"
  | "move"
  | "catch-up"
  | "redeal"
  | "restore"
  | "forged-redeal"
  | "forged-restore";

export const firstDealing = "first";
export const firstHolders: readonly string[] = ["n1", "n2", "n3"];
export const holdersAfterMove: readonly string[] = ["n2", "n3", "n4"];

/** The PKCS#8 encoding of a fixed Ed25519 key. */
const custodianSecret = createPrivateKey({
  key: Buffer.from(`302e020100300506032b657004220420${"01".repeat(32)}`, "hex"),
  format: "der",
  type: "pkcs8",
});
const custodianKey = Buffer.concat([
  createPublicKey(custodianSecret).export({ format: "der", type: "spki" }).subarray(-32),
  Buffer.alloc(32, 2),
]).toString("base64url");

/** Collects events, and applies each, because later ones depend on the record. */
class Draft {
  readonly events: Message["events"][number][] = [];
  #record: KeyRecord | undefined;

  constructor(record?: KeyRecord) {
    this.#record = record;
  }

  get record(): KeyRecord {
    if (this.#record === undefined) throw new Error("the key has no record");
    return this.#record;
  }

  add(body: object, hash = ""): void {
    this.events.push({ body, hash });
    this.#record = recordAfter(this.#record, [{ body, hash }]);
    if (this.#record === undefined) throw new Error(`the rules refuse ${JSON.stringify(body)}`);
  }

  /** The fields that the next dealing takes over from the present one. */
  get inherited(): object {
    const own = ["joint", "redeal", "purpose", "transcript"];
    const fields = Object.entries(this.record.proposal).filter(([name]) => !own.includes(name));
    return { ...Object.fromEntries(fields), epoch: nextEpoch(this.record), public: "AQ" };
  }
}

/** A key whose first dealing all three parties but the `missed` ones have accepted, and which is active. A dealer's key has a backup. */
export function generatedKey(
  origin: "joint" | "dealer",
  threshold: number,
  missed: readonly string[] = [],
): KeyRecord {
  const draft = new Draft();
  const accepted = firstHolders.flatMap((node, i) => (missed.includes(node) ? [] : i + 1));
  const terms = {
    epoch: 0,
    token: "token",
    encodings: ["eddsa"],
    threshold,
    minimum: accepted.length,
  };
  const proposal = { type: "proposed", ...idealScheme, ...terms, parties: firstHolders };
  if (origin === "joint") {
    draft.add({ ...proposal, version: 2, requires: ["dealerless", "resharing"] }, "blank");
    dealJointly(draft, firstDealing, accepted);
  } else {
    draft.add({ ...proposal, version: 1, public: "AQ" }, firstDealing);
    const custodians = { custodians: ["anna"], custodianKeys: [custodianKey], opening: 1 };
    draft.add({ type: "backed-up", proposal: firstDealing, backup: "backup", ...custodians });
  }
  const { protocol } = draft.record.dealing;
  for (const party of accepted) {
    const node = firstHolders[party - 1];
    draft.add({ type: wireName(protocol, "accept"), proposal: firstDealing, node, party });
  }
  draft.add({ type: wireName(protocol, "activate"), proposal: firstDealing, accepted });
  return draft.record;
}

/** The message that leads to the dealing `name`. Undefined if the rules end the change at once. */
export function changeMessage(
  record: KeyRecord,
  change: Change,
  name: string,
): Message | undefined {
  const draft = new Draft(record);
  const { hash: proposal, parties, holders, threshold } = record.dealing;
  const request = Buffer.from(`request for ${name}`).toString("hex");
  const terms = { proposal, parties, identities: parties, threshold };
  const fromHolders = (type: string): void => {
    for (const party of holders) draft.add({ type, proposal: request, node: parties[party - 1] });
  };
  const dealers = holders.slice(0, threshold);
  if (!change.endsWith("restore") && dealers.length < threshold) return undefined;
  if (change === "refresh") {
    if (!dealJointly(draft, name, dealers)) return undefined;
  } else if (change === "move") {
    draft.add({ type: "reshare-proposed", ...terms, parties: holdersAfterMove }, request);
    fromHolders("redeal-approved");
    if (!dealJointly(draft, name, dealers, request)) return undefined;
  } else {
    if (change.endsWith("restore")) {
      draft.add({ type: "redeal-wished", ...terms, sealingKey: "", restores: "backup" }, request);
      const signature = sign(null, custodianApprovalBytes(request), custodianSecret);
      const approval = { custodian: custodianKey, signature: signature.toString("base64url") };
      draft.add({ type: "redeal-vouched", proposal: request, ...approval });
    } else {
      draft.add({ type: "redeal-proposed", ...terms, sealingKey: "" }, request);
      fromHolders("redeal-approved");
      fromHolders("redeal-released");
    }
    draft.add({ ...draft.inherited, type: "redealt", redeal: request }, name);
  }
  const text = `${name} is dealt from ${proposal} by parties ${dealers.join()} as epoch ${nextEpoch(record)}`;
  return { text, events: draft.events };
}

/** Every request for a resharing that differs from the present sharing in who proves no share, and in at most one other term. */
export function catchUpRequests({ dealing }: KeyRecord): Map<string, RedealRequest> {
  const { hash: proposal, parties, threshold } = dealing;
  const usual = { type: "reshare-proposed", proposal, parties, identities: parties, threshold };
  const others = [
    {},
    { threshold: 3 },
    { clients: ["mallory"] },
    { custodians: ["anna"], custodianKeys: [custodianKey], opening: 1 },
    { parties: holdersAfterMove },
  ];
  const subsets = parties.reduce<string[][]>(
    (all, node) => all.flatMap((one) => [one, one.concat(node)]),
    [[]],
  );
  return new Map(
    subsets.flatMap((absent) =>
      others.map((terms) => [
        `[${absent.join()}]${Object.keys(terms)[0] ?? ""}`,
        Object.assign({ absent }, usual, terms) as unknown as RedealRequest,
      ]),
    ),
  );
}

/** The holders' approvals may be forged, so only the `dealers` have agreed. Undefined if the rules end the change at once. */
export function catchUpMessage(
  record: KeyRecord,
  request: RedealRequest,
  name: string,
  dealers: number[],
): Message | undefined {
  const [draft, proposal] = [new Draft(record), `request for ${name}`];
  draft.add(request, proposal);
  for (const node of holderNames(record.dealing))
    draft.add({ type: "redeal-approved", proposal, node });
  if (!dealJointly(draft, name, dealers, proposal)) return undefined;
  return {
    text: `${name} is dealt from ${record.dealing.hash} by parties ${dealers.join()}`,
    events: draft.events,
  };
}

function dealJointly(draft: Draft, name: string, dealers: number[], redeal?: string): boolean {
  const attempt = `attempt at ${name}`;
  const joint = () => jointsOf(draft.record).at(-1)!;
  draft.add(
    { type: "joint-proposed", proposal: draft.record.dealing.hash, redeal, dealers },
    attempt,
  );
  if (joint().end !== undefined) return false;
  for (const node of joint().receivers)
    draft.add({ type: "joint-ready", proposal: attempt, node }, node);
  for (const node of joint().dealers)
    draft.add({ type: "joint-dealt", proposal: attempt, node, view: hashView(joint()) }, node);
  const terms = recordedTerms(draft.record, joint());
  draft.add({ ...draft.inherited, ...terms, type: "joint-recorded", joint: attempt }, name);
  return true;
}

/** The activation and the cancellation of each open dealing. */
export function decisionsOn(record: KeyRecord, mayCancel: boolean): Message[] {
  return record.others
    .filter(({ state }) => state === "proposed")
    .flatMap(({ hash, protocol }) => {
      const change = record.changes.find((one) => one.dealing === hash && one.kind === protocol);
      const activation = { type: wireName(protocol, "activate"), proposal: hash };
      const cancellation = {
        type: wireName(protocol, "cancel"),
        proposal: change?.hash,
        reason: "",
      };
      return [
        { text: `the client activates ${hash}`, events: [{ body: activation }] },
        ...(mayCancel
          ? [{ text: `the client cancels ${hash}`, events: [{ body: cancellation }] }]
          : []),
      ];
    });
}

/** A history has at most one destruction, which a revival may follow. */
export function destructionOrRevival({ hash: proposal, destructions }: KeyRecord): Message {
  const [text, type, hash] =
    destructions.length === 0
      ? ["the client destroys the key", "destroyed", "destruction"]
      : ["the client revives the key", "revived", "revival"];
  return { text, events: [{ body: { type, proposal, after: "destruction" }, hash }] };
}
