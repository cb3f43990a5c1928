/** @module Installs the renewed TLS certificates that THSM_KEY has for a member or NATS server. */
import { setTimeout as delay } from "node:timers/promises";
import type { NatsConnection } from "nats";
import { describeError, hasCode, HsmError, reasonOf } from "../../base/errors.js";
import type { Cluster } from "../../identity/cluster.js";
import { acceptReissue } from "../../identity/reissue.js";
import { writeFileDurably } from "../../identity/secret-file.js";
import type { Logger } from "../../base/log.js";
import { hourMs } from "../../base/util/durations.js";
import { isLasting, isOverdue, readCertificates, type TlsFiles } from "./certificates.js";
import { StreamReader } from "../access/read.js";
import { keySubject, storedSubject } from "../wire/subjects.js";
import { TopicReader } from "../topics/topic-reader.js";

type Files = Pick<TlsFiles, "certFile" | "caFile">;

const pollMs = 60_000;
/** Lets a replica receive the hinted entry, and merges a flood of hints. */
const hintMs = 200;

interface Holder {
  readonly cluster: Cluster;
  readonly connection: NatsConnection;
  readonly name: string;
  readonly log: Logger;
}

export class Renewals {
  readonly #holder: Holder;
  readonly #files: readonly Files[];
  readonly #reader: StreamReader;
  #read: { readonly topic: TopicReader; readonly basis: string } | undefined;

  constructor(holder: Holder, files: readonly Files[]) {
    this.#holder = holder;
    this.#files = files;
    this.#reader = new StreamReader(holder.connection);
  }

  /** @throws HsmError `ERR_INVALID_CONFIG` if a file cannot be replaced; `ERR_BROKER`, `ERR_BROKER_UNREACHABLE` */
  async install(): Promise<void> {
    const { cluster, name } = this.#holder;
    // A skipped event can count later: a roster adds its sender, or its certificate becomes valid.
    const basis = `${cluster.roster?.hash} ${Math.floor(Date.now() / hourMs)}`;
    if (this.#read?.basis !== basis)
      this.#read = { basis, topic: new TopicReader(cluster, this.#reader, "tls") };
    for await (const { event } of this.#read.topic.read()) {
      if (event.type !== "tls-renewed" || event.holder !== name) continue;
      for (const files of this.#files) {
        await this.#offer(files, event.certificate).catch((cause: unknown) => {
          this.#read = undefined;
          const text = `cannot renew ${files.certFile}: ${reasonOf(cause)}; let this user write to that directory`;
          throw new HsmError("ERR_INVALID_CONFIG", text, { cause });
        });
      }
    }
  }

  async #offer({ certFile, caFile }: Files, pem: string): Promise<void> {
    const [current] = await readCertificates(certFile);
    const next = current && acceptReissue(current, pem, await readCertificates(caFile), Date.now());
    if (!current || !next || Date.parse(next.validTo) <= Date.parse(current.validTo)) return;
    await writeFileDurably(certFile, next.toString(), 0o644);
    this.#holder.log.info(
      {
        event: "certificate-renewed",
        file: certFile,
        expires: new Date(next.validTo).toISOString(),
      },
      "installed a renewed certificate",
    );
  }
}

/** Renews a member's certificate while its connection lasts. Resolves after the first attempt, and never rejects. */
export async function keepCertificate(holder: Holder, files: Files | undefined): Promise<void> {
  const { connection, log } = holder;
  if (files === undefined || connection.isClosed()) return;
  const renewals = new Renewals(holder, [files]);
  let [queue, isQueued, loggedAt] = [Promise.resolve(), false, -Infinity];
  const attempt = async (): Promise<void> => {
    isQueued = false;
    await renewals.install().catch((error: unknown) => {
      // Other code reports an outage of NATS.
      const isLocal = hasCode(error, "ERR_INVALID_CONFIG");
      if (!isLocal || performance.now() < loggedAt + hourMs) return;
      loggedAt = performance.now();
      log.error(
        { event: "cannot-renew-the-certificate", error: describeError(error) },
        "cannot install a renewed certificate; retrying",
      );
    });
  };
  const check = (afterMs = 0): void => {
    if (!isQueued)
      queue = queue.then(() => afterMs && delay(afterMs, 0, { ref: false })).then(attempt);
    isQueued = true;
  };
  connection.subscribe(storedSubject(keySubject("tls")), { callback: () => check(hintMs) });
  const timer = setInterval(check, pollMs).unref();
  void connection.closed().then(() => clearInterval(timer));
  check();
  await queue;
}

/** For commands, which run often: a lasting certificate saves them the reading of all renewals. */
export async function keepExpiringCertificate(
  holder: Holder,
  files: Files | undefined,
): Promise<void> {
  const [own] = files === undefined ? [] : await readCertificates(files.certFile).catch(() => []);
  if (own === undefined || !isLasting(own)) await keepCertificate(holder, files);
}

/** A warning if the certificate should have been renewed two months ago. */
export async function overdueCertificate(certFile: string): Promise<string[]> {
  const [own] = await readCertificates(certFile);
  if (own === undefined || !isOverdue(own)) return [];
  const date = new Date(own.validTo).toISOString().slice(0, 10);
  return [
    `certificate ${certFile} is older than 14 months, and expires on ${date}: run thsm cluster renew on the admin workstation, and check its timer (docs/operate/credentials.md)`,
  ];
}
