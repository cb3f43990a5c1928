/** @module What the accounting for KSKs remembers. It is one file, so that its position and its findings change together. */
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { hash } from "node:crypto";
import { readIfPresent, writeFileDurably } from "../../identity/secret-file.js";
import type { Finding } from "../checks/findings.js";
import { settingsFileOf } from "./ksk-settings.js";

/** A DNSKEY, CDS or CDNSKEY RRset that a server has served. */
export interface KeySet {
  readonly type: number;
  /** Base64, sorted. */
  readonly rdatas: readonly string[];
  /** Of its latest RRSIGs. Nobody verifies them: they only suggest what a request may have signed. */
  periods: (readonly [ttl: number, inception: number, lifetime: number])[];
  seenMs: number;
}

/** A key that one of a zone's sets has named. A key that only a CDS record names has a digest instead of RDATA. */
export interface SeenKey {
  /** Of its DNSKEY records, which differ in their flags. Base64. */
  readonly rdatas: string[];
  /** The RDATA of the CDS record, in hexadecimal. */
  readonly ds?: string;
  /** It stays a KSK, because the parent may keep its DS record. */
  isKsk: boolean;
  firstMs: number;
  seenMs: number;
  /** When each server last served it. */
  servedMs?: Record<string, number>;
  /** Why it is expected. It completes a sentence about the key. */
  origin?: string | undefined;
  /** Why it is not. */
  doubt?: string | undefined;
  isWithdrawn?: true;
}

export interface ZoneState {
  /** When the zone was first listed or reported. */
  readonly sinceMs: number;
  /** When a report first showed a published key. */
  publishedMs?: number;
  /** The addresses that reports have named, each with the first client that did. */
  servers?: Record<string, { readonly client: string; isSigner?: boolean }>;
  /** When a set first exceeded a limit, since the last acknowledgement. */
  rejectedMs?: number;
  /** A key with the SEP flag signs the whole zone. It becomes true only in the round that first sees the zone. */
  hasCsk?: boolean;
  /** In the last round, a reported secondary has answered that it does not have the signed zone. */
  isDenied?: boolean;
  /** When a server last answered with a DNSKEY RRset. */
  seenMs?: number;
  /** The servers that did not answer in the last round. */
  silent: string[];
  sets: KeySet[];
  keys: SeenKey[];
}

/** One input of a request. */
export interface Use {
  /** As from `idsOf`. */
  readonly id: string;
  readonly seq: number;
  readonly key: string;
  readonly client: string;
  readonly session: string;
  readonly rid: string;
  /** When NATS stored it, but no later than `noticedMs`, which is by the auditor's clock. */
  readonly timeMs: number;
  readonly noticedMs: number;
}

/** The unexplained uses of one public key. */
export interface Uses {
  list: Use[];
  /** The first use that did not fit in the list. */
  dropped?: Use;
}

export interface KskState {
  /** When the service first ran with a release that reads the signers' reports. */
  sinceMs?: number;
  /** The last entry of THSM_REQ that has been read. Undefined before the first connection. */
  position?: { readonly seq: number; readonly hash?: string; readonly timeMs?: number };
  /** When the last round began that read THSM_REQ to its end. */
  checkedMs?: number;
  /** The `ksks` of accounting.toml, by `publicIdOf`. */
  named?: string[];
  /** The `discard` of accounting.toml in the last round. */
  discarded?: readonly string[];
  readonly zones: Record<string, ZoneState>;
  /** By `publicIdOf`. A new KSK signs before any server shows it, so the first uses of every key are kept. */
  readonly uses: Record<string, Uses>;
  /** The findings that stay until they are acknowledged. */
  events: Finding[];
  /** All findings of the last round. */
  findings: Finding[];
}

/** `publicKey` is as from `dnskeyNameOf`. One key pair can have several key ids. */
export function publicIdOf(publicKey: string): string {
  return hash("sha256", publicKey, "hex").slice(0, 32);
}

export class StateFile {
  readonly directory: string;
  /** It shows that the accounting has run, so that a lost state or accounting.toml does not pass for a fresh start. */
  readonly marker: string;
  readonly #path: string;

  constructor(auditorFile: string) {
    const beside = dirname(resolve(auditorFile));
    this.directory =
      beside === "/etc/thsm-auditor" ? "/var/lib/thsm-accounting" : join(beside, "accounting");
    this.marker = join(beside, "accounting.started");
    this.#path = join(this.directory, "state");
  }

  /** Undefined if the file is missing or damaged. @throws what `node:fs` throws */
  async read(): Promise<KskState | undefined> {
    const text = (await readIfPresent(this.#path))?.toString("utf8") ?? "";
    const [head, json = ""] = text.split("\n");
    return head === headOf(json) ? JSON.parse(json) : undefined;
  }

  async write(state: KskState): Promise<void> {
    const json = JSON.stringify(state);
    await writeFileDurably(this.#path, `${headOf(json)}\n${json}\n`, 0o600);
    if (!existsSync(this.marker)) await writeFileDurably(this.marker, "", 0o644);
  }
}

/** Whether the service has run on this auditor, or is expected to. */
export function isAccountingOn(auditorFile: string): boolean {
  return existsSync(settingsFileOf(auditorFile)) || existsSync(new StateFile(auditorFile).marker);
}

function headOf(json: string): string {
  return `thsm-accounting 1 ${hash("sha256", json, "hex")}`;
}
