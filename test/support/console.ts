/** @module Verdicts on a node's console, without the commands and without a look at the requests. */
import { Mailbox, NodeDataConfig } from "../../src/identity/approvals/mailbox.js";
import type {
  KeptShare,
  RedealListing,
  ShownGuard,
  StateReport,
} from "../../src/identity/approvals/requests.js";
import { shareName, type Action } from "../../src/identity/approvals/verdict.js";
import { readConfig } from "../../src/identity/settings-file.js";

export class AdminConsole {
  readonly #dataDir: string;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
  }

  static async open(configFile: string): Promise<AdminConsole> {
    return new AdminConsole((await readConfig(NodeDataConfig, configFile, true)).dataDir);
  }

  state(): Promise<RedealListing> {
    return new Mailbox(this.#dataDir, "redeal").requireListing();
  }

  async guards(): Promise<readonly ShownGuard[]> {
    return (await new Mailbox(this.#dataDir, "guard").listing())?.guards ?? [];
  }

  async shares(): Promise<readonly KeptShare[]> {
    return (await new Mailbox(this.#dataDir, "erasure").requireListing()).shares;
  }

  /** As with `--allow-dealer`. */
  submit(hash: string, action: Action, kind: "redeal" | "guard" = "redeal"): Promise<void> {
    const verdict = { action, covers: [hash], code: hash, allowsDealer: true };
    return new Mailbox(this.#dataDir, kind).submit(verdict);
  }

  approveRoster(hash: string): Promise<void> {
    const verdict = { action: "approve", covers: [hash], code: hash.slice(0, 40) } as const;
    return new Mailbox(this.#dataDir, "roster").submit(verdict);
  }

  order(
    key: string,
    { action, shares }: { action: "erase" | "keep"; shares: readonly KeptShare[] },
  ): Promise<void> {
    const covers = shares.map(shareName);
    const verdict = {
      action: action === "erase" ? "approve" : "reject",
      covers,
      code: key,
    } as const;
    return new Mailbox(this.#dataDir, "erasure").submit(verdict);
  }

  hasOrder(key: string): Promise<boolean> {
    return new Mailbox(this.#dataDir, "erasure").has(key);
  }

  /** Without a code, this asks for the node's own. */
  confirm({ lost = [], code = "" }: { lost?: readonly string[]; code?: string }): Promise<void> {
    const verdict = { action: "approve", covers: lost, code: code.replaceAll(" ", "") } as const;
    return new Mailbox(this.#dataDir, "state").submit(verdict);
  }

  report(): Promise<StateReport> {
    return new Mailbox(this.#dataDir, "state").requireListing();
  }
}
