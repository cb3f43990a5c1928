/**
 * @module Which messages of THSM_KEY this node has found signed, and by which identity: that was half of a start with a
 * thousand keys. All else is done anew at each start, by what the stream and cluster.toml say then. So the file may be lost
 * or torn, which costs time only.
 */
import { appendFile, readFile } from "node:fs/promises";
import { join } from "node:path";
import { claimedSender, verifyMessage } from "../streams/envelope.js";

export class VerifiedEvents {
  readonly #path: string;
  /** Of earlier lives, until this one has come to them. */
  readonly #known: Set<string>;
  #unsaved = "";

  private constructor(path: string, known: Set<string>) {
    this.#path = path;
    this.#known = known;
  }

  static async open(dataDir: string): Promise<VerifiedEvents> {
    const path = join(dataDir, "verified");
    const text = await readFile(path, "latin1").catch(() => "");
    return new VerifiedEvents(path, new Set(text.split("\n")));
  }

  /** As `verifyMessage`. A hash is over the signature, too, but not over whose it claims to be. */
  readonly verify: typeof verifyMessage = (cluster, message) => {
    const sender = claimedSender(cluster, message);
    const line = `${message.hash} ${sender.identity.text}`;
    if (this.#known.delete(line)) return sender;
    verifyMessage(cluster, message);
    this.#unsaved += `\n${line}`;
    return sender;
  };

  /** To be called now and then. */
  async save(): Promise<void> {
    const text = this.#unsaved;
    this.#unsaved = "";
    if (text !== "") await appendFile(this.#path, text, { mode: 0o600 }).catch(() => undefined);
  }
}
