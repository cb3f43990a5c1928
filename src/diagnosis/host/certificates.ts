/** @module Whether a certificate, its key and its CA belong together, and are valid now. */
import { createPrivateKey, type KeyObject } from "node:crypto";
import { basename, dirname } from "node:path";
import { readSmallFile } from "../../util/small-file.js";
import { expiringFiles, readCertificates, type TlsFiles } from "../../streams/certificates.js";
import { chmod, copy, edit, onWorkstation, restore, shellQuote } from "./fix-commands.js";
import type { DoctorRun } from "./doctor-run.js";
import { resolvePath, statOf } from "../../process/trust.js";

export const renewal = "thsm cluster renew --dir ./cluster";
/** The names of the CAs that `thsm` creates begin like this. */
const clusterCa = /^CN=Threshold HSM /;
const maxKeyBytes = 1 << 20;

/** Returns whether a connection can succeed. `folder` holds the certificates on the admin workstation. */
export async function checkCertificates(
  run: DoctorRun,
  files: TlsFiles,
  folder: string,
  configFile: string,
): Promise<boolean> {
  const { certFile, keyFile, caFile } = files;
  run.recordCheck(`${certFile}, its key and its CA`);
  const fetch = (file: string): string =>
    copy(run.user, `${folder}/${shellQuote(basename(file))}`, file);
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
    // If this member's own certificate is in place, copying it again would change nothing.
    const isOwn = folder.split("/")[1] === subject.replace(/^CN=/, "") && isIssued;
    const fault = `${certFile}, which was issued to ${subject}, is not for the key in ${keyFile}`;
    if (isOwn) {
      const text = `${fault}. The certificate is this machine's, so the key was replaced: restore it. Without a copy, replace the member (docs/members.md)`;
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
      const text = `${fault}; if the CA is the right one, copy the certificate from ${folder} instead`;
      run.report("CERTIFICATE_CA", text, fetch(caFile));
    } else {
      const text = `${fault}. Members accept only the cluster's CA: put its certificate back, and also the earlier ${keyFile} if that was replaced`;
      run.report("CERTIFICATE_CA", text, fetch(certFile));
    }
    return false;
  }
  if (Date.parse(own.validFrom) > Date.now()) {
    const text = `${certFile} is not valid before ${own.validFrom}, and this machine's clock shows ${new Date().toISOString()}; if the clock is right, run ${renewal}`;
    run.report("CLOCK_OFF", text, "timedatectl set-ntp true");
    return false;
  }
  reportExpiries(run, await expiringFiles(files));
  return (await expiringFiles(files, 0)).length === 0;
}

export function reportExpiries(run: DoctorRun, sentences: readonly string[]): void {
  for (const sentence of sentences) {
    const [what = sentence] = sentence.split(": ");
    if (what.startsWith("CA ")) {
      const command = "less /usr/share/doc/threshold-hsm/members.md    # “Replace the CA”";
      run.report("CERTIFICATE_ENDS", sentence, command, what);
    } else {
      const clock = what.includes(" expired ") ? ` (this machine's date is ${today()})` : "";
      const command = onWorkstation(renewal);
      run.report("CERTIFICATE_ENDS", what + clock, command, what);
    }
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
  } catch {
    const text = `${keyFile} does not contain a complete, unencrypted PEM private key`;
    run.report("CERTIFICATE_WRONG", text, restore(run.user, keyFile));
    return undefined;
  } finally {
    bytes?.fill(0);
  }
}
