/** @module A NATS server has no identity key, so its host signs with the server's TLS key. */
import { createPrivateKey, sign, verify, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { Cluster } from "../../identity/cluster.js";
import { readSecretFile } from "../../identity/secret-file.js";
import { endpointOf } from "../connection/greetings.js";

/** Returns base64. `signed` must begin with a domain that TLS cannot produce. @throws as `readSecretFile` */
export async function signAsServer(signed: Buffer, keyFile: string): Promise<string> {
  const secret = await readSecretFile(keyFile);
  try {
    return sign("sha256", signed, createPrivateKey(secret)).toString("base64");
  } finally {
    secret.fill(0);
  }
}

/** Identifies the server that has signed. Undefined if it is none of the cluster. */
export function serverOf(
  { name, certificate = "" }: { readonly name: string; readonly certificate?: string | undefined },
  signed: Buffer,
  proof: Buffer,
  { servers }: Pick<Cluster, "servers">,
  authorities: readonly X509Certificate[],
): string | undefined {
  try {
    const own = new X509Certificate(certificate);
    const isSigned =
      own.subject === `CN=${name}` &&
      // Nothing else shuts out a replaced server.
      Date.parse(own.validTo) >= Date.now() &&
      authorities.some(({ publicKey }) => own.verify(publicKey)) &&
      verify("sha256", signed, own.publicKey, proof);
    // A member's certificate names no host.
    const hosts = servers.filter((server) => {
      const { host } = endpointOf(server);
      return isIP(host) === 0 ? own.checkHost(host, { subject: "never" }) : own.checkIP(host);
    });
    // Servers that share a host differ only in their names.
    return isSigned && hosts.length > 0 ? (hosts.length === 1 ? hosts[0] : name) : undefined;
  } catch {
    return undefined;
  }
}
