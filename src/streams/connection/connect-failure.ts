/** @module Why a connection to NATS failed, and what to do about it, from the errors of Node.js, OpenSSL and nats.js. */
import { codeOf, reasonOf } from "../../base/errors.js";

export type FailureKind =
  | "lookup"
  | "refused"
  | "silent"
  | "server-certificate-dates"
  | "server-certificate-name"
  | "server-certificate-ca"
  | "own-certificate"
  | "tls-files"
  | "tls-mode"
  | "login"
  | "connections"
  | "other";

export interface ConnectFailure {
  readonly kind: FailureKind;
  /** What happened, with the original error in brackets. */
  readonly cause: string;
  readonly advice: string;
}

/** The first pattern that matches the error's code or message applies. */
const failures: readonly (readonly [RegExp, FailureKind, cause: string, advice: string])[] = [
  [
    /ENOTFOUND|EAI_AGAIN|EAI_FAIL/,
    "lookup",
    "the host name does not resolve",
    "correct servers in cluster.toml, or add the name to /etc/hosts",
  ],
  [
    /ECONNREFUSED|connection refused/,
    "refused",
    "connection refused",
    "is nats-server running? If it is, compare its listen address and port with servers in cluster.toml",
  ],
  [
    /CERT_HAS_EXPIRED|certificate has expired/,
    "server-certificate-dates",
    "TLS failed because the server's certificate has expired",
    "issue new certificates with thsm cluster renew, or correct this machine's clock",
  ],
  [
    /CERT_NOT_YET_VALID|not yet valid/,
    "server-certificate-dates",
    "TLS failed because the server's certificate is not valid yet",
    "correct this machine's clock, or issue new certificates with thsm cluster renew",
  ],
  [
    /ALTNAME|altnames/,
    "server-certificate-name",
    "TLS failed because the server's certificate is for another host name",
    "use a name from the certificate in servers of cluster.toml, or install that server's own certificate",
  ],
  [
    /UNABLE_TO_(VERIFY|GET_ISSUER)|SELF_SIGNED|CERT_SIGNATURE|CERT_UNTRUSTED|INVALID_PURPOSE/,
    "server-certificate-ca",
    "TLS failed because the CA in tlsCa did not issue the server's certificate",
    "install the cluster's ca.pem on this machine, and the cluster's tls/server.crt on the server",
  ],
  [
    /alert (bad|unknown|certificate|unsupported|decrypt)/i,
    "own-certificate",
    "TLS failed because the server rejects this member's certificate",
    "install the current cert.pem on this machine, and check tls/ca.crt and the clock on the server",
  ],
  [
    /ERR_OSSL|doesn't exist|EACCES.*open|ENOENT.*open/,
    "tls-files",
    "this member's TLS files are unusable",
    "check that tlsCert, tlsKey and tlsCa are readable PEM files, and that the certificate is for that key",
  ],
  [
    /does not support 'tls'|'tls' is not available/,
    "tls-mode",
    "the server does not use TLS",
    "install the cluster's server.conf there, and check the port in cluster.toml",
  ],
  [
    /Authorization Violation|Authentication (Expired|Revoked)/i,
    "login",
    "the server rejects the login",
    "check that loginFile is this member's, that the member is not retired, blocked or suspended, and that the server has loaded the current server.conf",
  ],
  [
    /maximum (account active )?connections/i,
    "connections",
    "the server has reached its connection limit",
    "stop the program that holds the connections",
  ],
  [
    /timeout|ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|connect EINVAL|no response/i,
    "silent",
    "no response",
    "check the firewall, the route, and whether nats-server is frozen or overloaded",
  ],
];

export function explainFailure(error: unknown): ConnectFailure {
  // nats.js rejects with undefined when the server closes the socket without an error message.
  const reason = reasonOf(error ?? "connection closed").trim();
  const inner: unknown = error instanceof Error ? error.cause : undefined;
  const text = [reason, codeOf(error), codeOf(inner)].join(" ");
  const found = failures.find(([pattern]) => pattern.test(text));
  if (found === undefined) {
    const advice = "check the address and port in cluster.toml, and read the server's log";
    return { kind: "other", cause: reason, advice };
  }
  const [, kind, cause, advice] = found;
  // OpenSSL's messages carry addresses and source lines around the reason.
  const detail = /:SSL routines:[^:]*:([^:]+)/.exec(reason)?.[1] ?? reason;
  return {
    kind,
    cause: detail === cause || detail === "" || kind === "refused" ? cause : `${cause} (${detail})`,
    advice,
  };
}

/** One sentence for a log line or an error. */
export function describeFailure(servers: readonly string[], error: unknown): string {
  const { kind, cause, advice } = explainFailure(error);
  const isUnanswered = kind === "refused" || kind === "silent";
  const what = isUnanswered ? "NATS does not answer" : "cannot connect to NATS";
  return `${what} at ${servers.join(", ")}: ${cause}; ${advice}`;
}
