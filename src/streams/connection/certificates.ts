/**
 * @module Checks the expiry of the TLS certificates for NATS. An expired certificate stops the service, but
 * goes unnoticed at first, because open connections stay open.
 */
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { connect as connectSocket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { HsmError } from "../../base/errors.js";
import { readSmallFile } from "../../base/util/small-file.js";
import { dayMs } from "../../base/util/durations.js";
import { endpointOf } from "./greetings.js";

/** A member's TLS files, which nats.js reads for each connection. */
export interface TlsFiles {
  readonly caFile: string;
  readonly certFile: string;
  readonly keyFile: string;
}

/** The life of a NATS server's certificates. Only their expiry, or a new CA, shuts out a replaced server. */
export const certificateDays = 825;
/** Fourteen months: a renewal is due after twelve. */
const overdueMs = 426 * dayMs;
const warnMs = 30 * dayMs;
const maxPemBytes = 4 << 20;

export interface Expiry {
  readonly kind: "certificate" | "ca";
  /** The file, or the NATS server. */
  readonly subject: string;
  readonly endsMs: number;
  /** Undefined unless it has expired, or expires soon. */
  readonly warning: string | undefined;
}

type Validity = Pick<X509Certificate, "validFrom" | "validTo">;

/** Whether it outlasts a server's new certificate, and so needs no renewal. */
export function isLasting({ validTo }: Validity): boolean {
  return Date.parse(validTo) > Date.now() + certificateDays * dayMs;
}

/** Whether it should have been renewed two months ago, which leaves at most thirteen. */
export function isOverdue({ validFrom, validTo }: Validity): boolean {
  const sinceMs = Math.max(Date.parse(validFrom), Date.parse(validTo) - certificateDays * dayMs);
  return Date.now() - sinceMs >= overdueMs;
}

/**
 * The member's certificate and its CA. By default, a CA's warning covers the last tenth of its life, because a new CA needs
 * every administrator.
 */
export async function fileExpiries(files: TlsFiles, withinMs?: number): Promise<Expiry[]> {
  const { own, ca } = await expiriesOf(files);
  const starts = (await readCertificates(files.caFile)).map((one) => Date.parse(one.validFrom));
  const caMs = withinMs ?? Math.max(warnMs, (ca - Math.max(...starts)) / 10);
  return [
    expiry("certificate", files.certFile, own, withinMs ?? warnMs),
    expiry("ca", files.caFile, ca, caMs),
  ];
}

/** The warnings of `fileExpiries`. */
export async function expiringFiles(files: TlsFiles, withinMs?: number): Promise<string[]> {
  return (await fileExpiries(files, withinMs)).flatMap(({ warning }) => warning ?? []);
}

/** Expiry times, in milliseconds since 1970. */
export async function expiriesOf({
  caFile,
  certFile,
}: TlsFiles): Promise<{ own: number; ca: number }> {
  const [own, ca] = await Promise.all([expiryOf(certFile), expiryOf(caFile)]);
  return { own, ca };
}

/** The certificates of the NATS servers. Skips servers that do not respond. */
export async function serverExpiries(
  servers: readonly string[],
  files: TlsFiles,
  timeoutMs: number = 5000,
): Promise<Expiry[]> {
  const expiries = servers.map((server) =>
    serverValidity(server, files, timeoutMs).then(
      (validity) => {
        const [endsMs, withinMs] = [
          Date.parse(validity.validTo),
          isOverdue(validity) ? Infinity : warnMs,
        ];
        return [expiry("certificate", server, endsMs, withinMs, `of the NATS server ${server}`)];
      },
      () => [],
    ),
  );
  return (await Promise.all(expiries)).flat();
}

function expiry(
  kind: Expiry["kind"],
  subject: string,
  endsMs: number,
  withinMs: number,
  name: string = subject,
): Expiry {
  const leftMs = endsMs - Date.now();
  if (!(leftMs <= withinMs)) return { kind, subject, endsMs, warning: undefined };
  const date = new Date(endsMs).toISOString().slice(0, 10);
  const when =
    leftMs < 0 ? `expired on ${date}` : `expires on ${date}, in ${Math.floor(leftMs / dayMs)} days`;
  const text =
    kind === "ca"
      ? `CA ${name} ${when}: replace the CA on all machines`
      : `certificate ${name} ${when}: issue new certificates with thsm cluster renew`;
  return { kind, subject, endsMs, warning: `${text} (docs/operate/credentials.md)` };
}

/** A file holds several certificates while a CA is being replaced. The latest expiry counts. */
async function expiryOf(file: string): Promise<number> {
  return Math.max(...(await readCertificates(file)).map(({ validTo }) => Date.parse(validTo)));
}

/** @throws HsmError `ERR_INVALID_CONFIG` for a file without a valid PEM certificate, and what `readSmallFile` throws */
export async function readCertificates(file: string): Promise<X509Certificate[]> {
  const text = (await readSmallFile(file, maxPemBytes)).toString("utf8");
  const all = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [""];
  try {
    return all.map((pem) => new X509Certificate(pem));
  } catch (cause) {
    const message = `${file} does not contain a complete PEM certificate`;
    throw new HsmError("ERR_INVALID_CONFIG", message, { cause });
  }
}

async function serverValidity(
  server: string,
  files: TlsFiles,
  timeoutMs: number,
): Promise<Validity> {
  return await withHandshake(server, files, timeoutMs, (encrypted) =>
    Promise.resolve(new X509Certificate(encrypted.getPeerCertificate().raw)),
  );
}

/**
 * The alert with which a server rejects the member's certificate, if one does. With TLS 1.3 the alert follows the
 * handshake, and nats.js then reports only that its login has timed out.
 */
export async function rejectionOf(
  servers: readonly string[],
  files: TlsFiles,
  timeoutMs: number,
): Promise<Error | undefined> {
  const outcomes = servers.map((server) =>
    withHandshake(server, files, timeoutMs, (encrypted, signal) =>
      once(encrypted.resume(), "close", { signal }),
    ).catch((error: unknown) => error),
  );
  return (await Promise.all(outcomes)).find(
    (one): one is Error => one instanceof Error && / alert /.test(one.message),
  );
}

/**
 * A NATS server greets in plain text and then starts TLS. No data is sent, so the server need not be trusted.
 */
async function withHandshake<T>(
  server: string,
  files: TlsFiles,
  timeoutMs: number,
  use: (encrypted: TLSSocket, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  // The timer of AbortSignal.timeout() would not keep the process alive once the server has closed the socket.
  const deadline = new AbortController();
  const { signal } = deadline;
  const timer = setTimeout(() => deadline.abort(), timeoutMs);
  const socket = connectSocket({ ...endpointOf(server), signal });
  // A failure is emitted on both the TCP and the TLS socket. An unhandled one would crash the process.
  socket.on("error", () => undefined);
  try {
    await once(socket, "data", { signal });
    const [ca, cert, key] = await Promise.all(
      [files.caFile, files.certFile, files.keyFile].map((file) => readFile(file)),
    );
    // TLS on a closed socket would neither succeed nor fail.
    if (socket.destroyed) throw new Error("connection closed by the server");
    const encrypted = connectTls({ socket, ca, cert, key, rejectUnauthorized: false });
    encrypted.on("error", () => undefined);
    await once(encrypted, "secureConnect", { signal });
    return await use(encrypted, signal);
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}
