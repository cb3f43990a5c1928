/** @module Whether a certificate, its key and its CA belong together, and are valid now. */
import { createPrivateKey, type KeyObject, type X509Certificate } from "node:crypto";
import { readSettings } from "../../../identity/settings-file.js";
import {
  fileExpiries,
  readCertificates,
  type Expiry,
  type TlsFiles,
} from "../../../streams/connection/certificates.js";
import { remedy } from "../../remedies.js";
import type { DoctorRun } from "../doctor-run.js";
import { restore } from "../fix-commands.js";
import { readSharedSecret } from "./secrets.js";

const maxKeyBytes = 1 << 20;

/** Returns the certificate if a connection with it can succeed. A CA is its own `caFile`. */
export async function checkCertificates(
  run: DoctorRun,
  files: TlsFiles,
  name?: string,
): Promise<X509Certificate | undefined> {
  const { certFile, keyFile, caFile } = files;
  run.recordCheck(`${certFile}, its key and its CA`);
  const isCa = certFile === caFile;
  const replace = isCa ? restore(certFile) : remedy("rejoin");
  const [own] =
    (await run.attempt("CERTIFICATE_WRONG", replace, () => readTrusted(certFile))) ?? [];
  const authorities = await run.attempt("CERTIFICATE_CA", replace, () => readTrusted(caFile));
  const key = await readKey(run, keyFile);
  if (own === undefined || authorities === undefined || key === undefined) return undefined;

  const subject = own.subject.replace(/^CN=/, "");
  // During a CA rollover, the CA file contains several certificates.
  const isIssued = authorities.some(({ publicKey }) => own.verify(publicKey));
  if (!own.checkPrivateKey(key)) {
    const text = `${certFile}, which was issued to ${subject}, is not for the key in ${keyFile}`;
    // If this member's own certificate is in place, installing it again would change nothing.
    run.report(
      "CERTIFICATE_WRONG",
      text,
      subject === name && isIssued ? restore(keyFile) : replace,
    );
  } else if (!isIssued) {
    const text = `${certFile} was issued by ${own.issuer}, and not by a CA in ${caFile}, so TLS connections would fail. Both files, and tlsCa in cluster.toml, must be those of this cluster`;
    run.report("CERTIFICATE_CA", text, replace);
  } else if (Date.parse(own.validFrom) > Date.now()) {
    const text = `${certFile} is not valid before ${own.validFrom}; if this machine's clock is right, run thsm cluster renew`;
    run.report("CLOCK_OFF", text, remedy("synchronise"));
  } else {
    const expiries = await fileExpiries(files);
    reportExpiries(run, expiries);
    // The status has the dates of the cluster's CA.
    if (!isCa)
      run.facts.deadlines.push({ kind: "certificate", subject, timeMs: Date.parse(own.validTo) });
    if (expiries.every(({ endsMs }) => endsMs > Date.now())) return own;
  }
  return undefined;
}

export function reportExpiries(run: DoctorRun, expiries: readonly Expiry[]): void {
  for (const { kind, endsMs, warning } of expiries) {
    if (warning === undefined) continue;
    const clock = endsMs <= Date.now() ? ` (this machine's date is ${new Date().toJSON()})` : "";
    const fix = remedy(kind === "ca" ? "replaceCa" : "renew");
    run.report("CERTIFICATE_ENDS", warning + clock, fix, warning);
  }
}

/** Like a configuration, a certificate decides whom a member trusts. */
async function readTrusted(file: string): Promise<X509Certificate[]> {
  await readSettings(file);
  return await readCertificates(file);
}

async function readKey(run: DoctorRun, keyFile: string): Promise<KeyObject | undefined> {
  const bytes = await readSharedSecret(run, keyFile, maxKeyBytes);
  try {
    return bytes && createPrivateKey(bytes);
  } catch {
    const text = `${keyFile} does not contain a complete, unencrypted PEM private key`;
    run.report("CERTIFICATE_WRONG", text, restore(keyFile));
    return undefined;
  } finally {
    bytes?.fill(0);
  }
}
