/** @module Finds the redeals, rosters and guards that a typed code names, and stores the administrator's verdict on them. */
import { join } from "node:path";
import { poll } from "../../base/util/waiting.js";
import { Mailbox } from "../../identity/approvals/mailbox.js";
import type {
  RedealListing,
  ShownGuard,
  ShownProposal,
  ShownRedeal,
} from "../../identity/approvals/requests.js";
import {
  approves,
  judgeRedeals,
  leastGuardDigits,
  type Action,
  type Verdict,
  nameVerdict,
} from "../../identity/approvals/verdict.js";
import { statementId } from "../../keys/ceremony/statement-text.js";
import { fingerprintOf, readPart } from "../../deployment/public-part.js";
import { KeyNames } from "../../health/key-names.js";
import { HsmError } from "../../base/errors.js";
import { identityFingerprint } from "../../identity/approvals.js";
import { refuse } from "../refuse.js";
import {
  describeGuard,
  describeProposal,
  describeRedeals,
  outlookOf,
  rejectionCode,
  rosterHead,
} from "./views/screens.js";
import {
  type ConsoleSite,
  type Decision,
  nodePolling,
  type Outcome,
  waitForNode,
} from "./decision.js";

const done = { approve: "approved", reject: "rejected" } as const;

/** Codes have no blanks and no capitals. A method that finds no request for one throws `ERR_INVALID_ARGUMENT`. */
export class ConsoleRequests {
  readonly node: string;
  readonly #site: ConsoleSite;
  readonly #redeals: Mailbox<"redeal">;
  readonly #rosters: Mailbox<"roster">;
  readonly #guards: Mailbox<"guard">;

  private constructor(site: ConsoleSite, node: string) {
    this.node = node;
    this.#site = site;
    this.#redeals = new Mailbox(site.dataDir, "redeal");
    this.#rosters = new Mailbox(site.dataDir, "roster");
    this.#guards = new Mailbox(site.dataDir, "guard");
  }

  /** @throws HsmError `ERR_INVALID_CONFIG` if the node has never run, or this user cannot read its files */
  static async open(site: ConsoleSite): Promise<ConsoleRequests> {
    const { node } = await new Mailbox(site.dataDir, "redeal").requireListing();
    return new ConsoleRequests(site, node);
  }

  /** All that is pending. The hashes of rosters are left out, so that a code can only come from a person. */
  async overview(): Promise<Outcome & { head: string; proposals: readonly ShownProposal[] }> {
    const [state, guards] = [await this.#redeals.requireListing(), await this.guards()];
    const listed = await this.#rosters.listing();
    const proposals = listed?.proposals.filter(({ hasEnded }) => hasEnded !== true) ?? [];
    const head = [
      await this.#identityOf(state),
      ...(state.redeals.length === 0 ? ["no redeal requests are pending"] : []),
      ...(listed ? [rosterHead(Object.assign(listed, { proposals }))] : []),
    ].join("\n");
    const withoutCodes = proposals.map((one) => Object.assign({}, one, { hash: undefined }));
    const roster = listed && Object.assign({}, listed, { proposals: withoutCodes });
    const screens = [
      ...proposals.map(describeProposal),
      ...(await this.screensOf(state.redeals)),
      ...guards.map(describeGuard),
    ];
    const value = Object.assign(state, roster && { roster }, guards.length > 0 && { guards });
    return { head, proposals, value, text: [head, ...screens].join("\n\n") };
  }

  /** The redeals that may come from one command. Only the fingerprint shows that they do. */
  async runs(): Promise<ShownRedeal[][]> {
    const redeals = await this.#pendingRedeals();
    return [...Map.groupBy(redeals, (one) => JSON.stringify([one.client, one.reason])).values()];
  }

  async #pendingRedeals(): Promise<readonly ShownRedeal[]> {
    return (await this.#redeals.requireListing()).redeals;
  }

  async screensOf(redeals: readonly ShownRedeal[]): Promise<string[]> {
    return describeRedeals(redeals, await KeyNames.read(this.#site.configDir));
  }

  async guards(): Promise<readonly ShownGuard[]> {
    return (await this.#guards.listing())?.guards ?? [];
  }

  /** With `seen`, the fingerprint approves no other requests than these. */
  async approveRun(
    code: string,
    allowsDealer: boolean,
    seen?: readonly string[],
  ): Promise<Decision> {
    const find = async (): Promise<string[] | undefined> =>
      (await this.runs())
        .map((run) =>
          run.filter(({ hash, isRestore }) => isRestore !== true && seen?.includes(hash) !== false),
        )
        // The requester's screen may still count requests that the approval of a roster or a guard has covered.
        .flatMap((run) => [run.filter(({ approved }) => !approved.includes(this.node)), run])
        .map((run) => run.map(({ hash }) => hash))
        // The console shows the hashes, so they prove no call from the requester.
        .find(
          (hashes) =>
            hashes.length > 0 && !hashes.includes(code) && approves("redeal", code, hashes),
        );
    const covers = await (seen === undefined ? eventually(find) : find());
    if (covers !== undefined)
      return await this.#onRedeals("approve", [{ covers, code, allowsDealer }]);
    return refuse(
      `nothing was approved: that is not the fingerprint of the requests on node ${this.node}. Ask whether they are still pending, and for the newest fingerprint on the` +
        " requester's screen. If it differs too, someone else may be using the client's identity: do not approve",
    );
  }

  /** @throws HsmError also `ERR_REFUSED_BY_POLICY` */
  async approveRoster(code: string): Promise<Decision> {
    return (
      (await eventually(() => this.#onRosters("approve", [code]))) ??
      refuse(
        `nothing was approved: no pending change on node ${this.node} has this code. Check all 40 digits, that the node is running, and whether the change is already complete. Otherwise someone may have swapped the new host's keys or its bundle: do not use a code from another source`,
      )
    );
  }

  async approveGuards(ids: readonly string[]): Promise<Decision> {
    return (
      (await eventually(() => this.#onGuards("approve", ids))) ??
      refuse(
        `node ${this.node} has no pending guard with that id: specify ${leastGuardDigits} or more digits as one argument. The node may have stored the guard already`,
      )
    );
  }

  /** The codes must be of one kind. @throws HsmError also `ERR_CONFLICT` for a roster that the node has approved */
  async reject(codes: readonly string[]): Promise<Decision> {
    const onRedeals = (): Promise<Decision> =>
      this.#onRedeals(
        "reject",
        codes.map((code) => ({ covers: [code], code })),
      );
    const decision = await eventually(async () =>
      (await this.#hasRedeals(codes))
        ? await onRedeals()
        : ((await this.#onGuards("reject", codes)) ?? (await this.#onRosters("reject", codes))),
    );
    return decision ?? (await onRedeals());
  }

  async #hasRedeals(hashes: readonly string[]): Promise<boolean> {
    const pending = new Set((await this.#pendingRedeals()).map(({ hash }) => hash));
    return hashes.every((hash) => pending.has(hash));
  }

  async #onRedeals(
    action: Action,
    given: readonly Omit<Verdict, "kind" | "action">[],
  ): Promise<Decision> {
    const { node } = this;
    const verdicts = given.map((one) => ({ ...one, kind: "redeal" as const, action }));
    const hashes = verdicts.flatMap(({ covers }) => covers);
    const named = new Set(hashes);
    const find = async (): Promise<ShownRedeal[]> =>
      (await this.#pendingRedeals()).filter(({ hash }) => named.has(hash));
    const redeals = await find();
    // A second approval for a key must not wait on the disk, and take effect when the first request ends.
    const standing = await this.#redeals.verdicts();
    for (const verdict of verdicts) standing.set(nameVerdict(verdict), verdict);
    const judged = judgeRedeals(await this.#redeals.requireListing(), [...standing.values()]);
    for (const hash of hashes) {
      const { refusal } =
        judged.get(hash) ??
        refuse(
          `node ${node} has no pending request ${hash}: specify the full hash, as thsm node approve shows it`,
        );
      if (refusal !== undefined) refuse(`nothing was approved: ${refusal}`);
    }
    const submit = async (): Promise<Outcome> => {
      for (const verdict of verdicts) await this.#redeals.submit(verdict);
      const isTaken = await waitForNode(async () =>
        (await find()).every(
          (one) => action === "approve" && one.approved.includes(node) && !one.refusal,
        ),
      );
      // Another command may have stored a verdict meanwhile.
      const { refusal } = (await find()).find((one) => action === "approve" && one.refusal) ?? {};
      if (refusal !== undefined)
        throw new HsmError(
          "ERR_REFUSED_BY_POLICY",
          `node ${node} has the approval, but does not act on it yet: ${refusal}`,
        );
      return { value: { node, verdict: action, hashes }, text: this.#said(action, isTaken) };
    };
    return { screen: (await this.screensOf(redeals)).join("\n\n"), submit };
  }

  async #onRosters(action: Action, codes: readonly string[]): Promise<Decision | undefined> {
    const { node } = this;
    const listed = async (): Promise<readonly ShownProposal[]> =>
      (await this.#rosters.listing())?.proposals ?? [];
    const open = (await listed()).filter(
      ({ operator }) => action === "approve" || operator !== undefined,
    );
    const named = namedBy("roster", action, codes, open, ({ hash }) => hash);
    if (named === undefined) return undefined;
    for (const { hash, request } of named) {
      if (action === "approve" && request.refusal !== undefined)
        throw new HsmError("ERR_REFUSED_BY_POLICY", `nothing was approved: ${request.refusal}`);
      if (action === "reject" && (await this.#rosters.verdicts()).get(hash)?.action === "approve")
        throw new HsmError(
          "ERR_CONFLICT",
          `node ${node} has approved this roster, and an approval cannot be withdrawn: ask the other administrators to reject it`,
        );
    }
    const submit = async (): Promise<Outcome> => {
      for (const { hash, code } of named)
        await this.#rosters.submit({ action, covers: [hash], code });
      const isTaken = await waitForNode(async () =>
        (await listed())
          .filter((one) => named.some(({ hash }) => hash === one.hash))
          .every(({ isDone, rejected }) =>
            action === "approve" ? isDone : rejected?.includes(node),
          ),
      );
      const roster = named[0]?.request.version;
      const text = `${isTaken ? `roster ${roster} ` : ""}${this.#said(action, isTaken)}`;
      return { value: { node, verdict: action, roster }, text };
    };
    return { screen: named.map(({ request }) => describeProposal(request)).join("\n\n"), submit };
  }

  async #onGuards(action: Action, codes: readonly string[]): Promise<Decision | undefined> {
    const { node } = this;
    const named = namedBy("guard", action, codes, await this.guards(), ({ text }) =>
      statementId(text),
    );
    if (named === undefined) return undefined;
    const pending = async (): Promise<ShownGuard[]> =>
      (await this.guards()).filter(({ text }) =>
        named.some(({ request }) => request.text === text),
      );
    const submit = async (): Promise<Outcome> => {
      for (const { hash, code } of named)
        await this.#guards.submit({ action, covers: [hash], code });
      const isTaken = await waitForNode(async () =>
        (await pending()).every(({ verdict }) => verdict === action),
      );
      const outlooks = isTaken
        ? (await pending()).map((one) => `node ${node} ${outlookOf(one)}`)
        : [];
      const text = [this.#said(action, isTaken), ...outlooks].join("\n");
      return { value: { node, verdict: action, guards: named.length }, text };
    };
    return { screen: named.map(({ request }) => describeGuard(request)).join("\n\n"), submit };
  }

  #said(action: Action, isTaken: boolean): string {
    return isTaken
      ? `${done[action]} by node ${this.node}`
      : `${done[action]}; node ${this.node} will publish the decision as soon as it is running and connected to NATS`;
  }

  /** The administrator may have noted only the fingerprint of the node's public file, so that is shown beside the identity. */
  async #identityOf({ node, fingerprint }: RedealListing): Promise<string> {
    const file = `${node}.public.toml`;
    const part = await readPart(join(this.#site.configDir, file)).catch(() => undefined);
    const isOwn =
      part?.identity !== undefined && identityFingerprint(part.identity) === fingerprint;
    const noted = isOwn ? ` (${file} has the fingerprint ${fingerprintOf(part)})` : "";
    return `node ${node}, identity ${fingerprint}${noted}`;
  }
}

/** Undefined unless each code names exactly one request. */
function namedBy<Request>(
  kind: "roster" | "guard",
  action: Action,
  codes: readonly string[],
  requests: readonly Request[],
  hashOf: (request: Request) => string,
): { request: Request; hash: string; code: string }[] | undefined {
  const matches = codes.map((code) =>
    requests
      .map((request) => ({ request, hash: hashOf(request), code }))
      .filter(
        ({ hash }) =>
          approves(kind, code, [hash]) || (action === "reject" && code === rejectionCode(hash)),
      ),
  );
  return matches.every(({ length }) => length === 1) ? matches.flat() : undefined;
}

/** The request may have been published a moment ago. */
function eventually<T>(find: () => Promise<T | undefined>): Promise<T | undefined> {
  return poll(find, (found) => found !== undefined, nodePolling);
}
