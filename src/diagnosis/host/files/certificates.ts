/** @module Whether a certificate, its key and its CA belong together, and are valid now. */
import { createPrivateKey, type KeyObject } from "node:crypto";
import { dirname } from "node:path";
import { isExhaustion } from "../../../errors.js";
import { readSmallFile } from "../../../util/small-file.js";
import {
  readCertificates,
  type TlsFiles,
  fileExpiries,
  type Expiry,
} from "../../../streams/connection/certificates.js";
import { chmod, edit, restore, type Fix } from "../fix-commands.js";
import type { DoctorRun } from "../doctor-run.js";
import { resolvePath, statOf } from "../../../process/trust.js";
import { remedy } from "../../remedies.js";

/** The names of the CAs that `thsm` creates begin like this. */
const clusterCa = /^CN=Threshold HSM /;
const maxKeyBytes = 1 << 20;

/** Returns whether a connection can succeed. `name` is the host's, and undefined for a CA. */
export async function checkCertificates(
  run: DoctorRun,
  files: TlsFiles,
  name: string | undefined,
  configFile: string,
): Promise<boolean> {
  const { certFile, keyFile, caFile } = files;
  run.recordCheck(`${certFile}, its key and its CA`);
  const fetch = (file: string): Fix =>
    name === undefined ? restore(run.user, file) : remedy("rejoin");
  const [own] =
    (await run.attempt("CERTIFICATE_WRONG", fetch(certFile), () => readCertificates(certFile))) ??
    [];
  const authorities = await run.attempt("CERTIFICATE_CA", fetch(caFile), () =>
    readCertificates(caFile),
  );
  for (const file of new Set([certFile, caFile])) {
    if (((statOf(resolvePath(file).real)?.mode ?? 0) & 0o002) === 0) continue;
    run.report("FILE_MODE", `every user can modify ${file}`, chmod(run.user, file, "go-w"));
  }
  const key = await readKey(run, keyFile);
  if (own === undefined || authorities === undefined || key === undefined) return false;
  const subject = own.subject.replaceAll("\n", ", ");
  // During a CA rollover, the CA file contains several certificates.
  const isIssued = authorities.some(({ publicKey }) => own.verify(publicKey));
  if (!own.checkPrivateKey(key)) {
    // If this member's own certificate is in place, installing it again would change nothing.
    const isOwn = name === subject.replace(/^CN=/, "") && isIssued;
    const fault = `${certFile}, which was issued to ${subject}, is not for the key in ${keyFile}`;
    if (isOwn) {
      const text = `${fault}. The certificate is this machine's, so the key was replaced: restore it. Without a copy, replace the member (docs/operate/members.md)`;
      run.report("CERTIFICATE_WRONG", text, restore(run.user, keyFile));
    } else {
      run.report("CERTIFICATE_WRONG", fault, fetch(certFile));
    }
    return false;
  }
  if (!isIssued) {
    const fault = `${certFile} was issued by ${own.issuer.replaceAll("\n", ", ")}, and not by a CA in ${caFile}, so TLS connections would fail`;
    if (clusterCa.test(own.issuer) && dirname(caFile) !== dirname(certFile)) {
      const text = `${fault}. The setting for the CA (ca_file or tlsCa) must name the cluster's own CA, which is installed in ${dirname(certFile)}`;
      run.report("CERTIFICATE_CA", text, edit(configFile));
    } else if (clusterCa.test(own.issuer)) {
      const text = `${fault}; one of the two files is from another cluster`;
      run.report("CERTIFICATE_CA", text, fetch(caFile));
    } else {
      const text = `${fault}. Members accept only the cluster's CA: put its certificate back, and also the earlier ${keyFile} if that was replaced`;
      run.report("CERTIFICATE_CA", text, fetch(certFile));
    }
    return false;
  }
  if (Date.parse(own.validFrom) > Date.now()) {
    const text = `${certFile} is not valid before ${own.validFrom}, and this machine's clock shows ${new Date().toISOString()}; if the clock is right, run thsm cluster renew`;
    run.report("CLOCK_OFF", text, remedy("synchronise"));
    return false;
  }
  const expiries = await fileExpiries(files);
  reportExpiries(run, expiries);
  // The status has the dates of the cluster's CA, and of the servers' certificates.
  for (const { kind, endsMs } of expiries)
    if (kind !== "ca" && certFile !== caFile)
      run.facts.deadlines.push({ kind, subject: subject.replace(/^CN=/, ""), timeMs: endsMs });
  return expiries.every(({ endsMs }) => endsMs > Date.now());
}

export function reportExpiries(run: DoctorRun, expiries: readonly Expiry[]): void {
  for (const { kind, endsMs, warning } of expiries) {
    if (warning === undefined) continue;
    const clock = endsMs <= Date.now() ? ` (this machine's date is ${today()})` : "";
    run.report(
      "CERTIFICATE_ENDS",
      warning + clock,
      remedy(kind === "ca" ? "replaceCa" : "renew"),
      warning,
    );
  }
}

function today(): string {
  return new Date().toISOString().slice(0, 10);
}

async function readKey(run: DoctorRun, keyFile: string): Promise<KeyObject | undefined> {
  let bytes: Buffer | undefined;
  try {
    bytes = await readSmallFile(keyFile, maxKeyBytes);
    return createPrivateKey(bytes);
  } catch (error) {
    if (isExhaustion(error)) throw error;
    const text = `${keyFile} does not contain a complete, unencrypted PEM private key`;
    run.report("CERTIFICATE_WRONG", text, restore(run.user, keyFile));
    return undefined;
  } finally {
    bytes?.fill(0);
  }
}
