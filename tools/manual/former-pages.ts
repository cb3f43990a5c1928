/** @module The former paths that releases print, and the stubs that the installed manual and the site have in their place. */
import { dirname, relative } from "node:path";

/** Present places are relative to docs/. A section needs a line only if it has another page or heading now. */
const moves: Readonly<Record<string, string>> = {
  "docs/audit.md": "operate/audit.md",
  "docs/backup.md": "keys/backup.md",
  "docs/certificates.md": "operate/credentials.md#certificates",
  "docs/checkpoints.md": "repair/troubleshooting.md#a-node-without-checkpoints",
  "docs/configuration.md": "reference/configuration.md",
  "docs/deployment.md": "install/containers.md",
  "docs/errors.md": "reference/errors.md",
  "docs/guards.md": "keys/guards.md",
  "docs/guides/offline-ksk-bind.md": "guides/bind.md#an-offline-ksk",
  "docs/incidents.md": "repair/incidents.md",
  "docs/install.md": "install/install.md",
  "docs/install.md#how-much-disk": "start/planning.md#sizing",
  "docs/install.md#nats-server": "install/upgrade.md#nats-server",
  "docs/keys.md": "keys/keys.md",
  "docs/members.md": "operate/members.md",
  "docs/members.md#a-dead-node": "operate/members.md#replace-a-node",
  "docs/members.md#certificates": "operate/credentials.md#certificates",
  "docs/members.md#if-plantoml-is-lost": "install/older-clusters.md#if-plantoml-is-lost",
  "docs/members.md#replace-a-lost-share": "keys/keys.md#replace-a-lost-share",
  "docs/metrics.md": "reference/metrics.md",
  "docs/monitoring.md": "operate/monitoring.md",
  "docs/monitoring.md#margins": "reference/status.md#margins",
  "docs/operations.md": "operate/monitoring.md",
  "docs/operations.md#a-full-stream": "repair/troubleshooting.md#a-full-stream",
  "docs/operations.md#a-node-that-lies": "repair/incidents.md#a-misbehaving-node",
  "docs/operations.md#certificates": "operate/credentials.md#certificates",
  "docs/operations.md#every-day": "operate/monitoring.md#daily-checks",
  "docs/operations.md#growth": "operate/storage.md#enlarge-the-streams",
  "docs/operations.md#is-it-signing": "operate/monitoring.md#status",
  "docs/operations.md#one-more-member": "operate/members.md#add-a-member",
  "docs/operations.md#room-in-the-streams": "operate/storage.md#stream-capacity",
  "docs/operations.md#upgrades": "install/upgrade.md",
  "docs/operations.md#when-history-was-changed": "repair/incidents.md#the-audit-log-was-altered",
  "docs/operations.md#while-nats-is-away": "repair/troubleshooting.md#nats-is-unreachable",
  "docs/packages.md": "install/packages.md",
  "docs/packages.md#units": "reference/hosts.md#units",
  "docs/performance.md": "reference/performance.md",
  "docs/pins.md": "operate/credentials.md",
  "docs/pkcs11.md": "reference/pkcs11.md",
  "docs/recovery.md": "repair/recovery.md",
  "docs/sites.md": "start/planning.md#multiple-sites",
  "docs/storage.md": "operate/storage.md",
  "docs/storage.md#a-server-that-missed-a-trim":
    "install/older-clusters.md#a-server-that-missed-a-trim",
  "docs/storage.md#rotate-the-audit-log": "install/older-clusters.md#rotate-the-audit-log",
  "docs/threat-model.md": "security/threat-model.md",
  "docs/troubleshooting.md": "repair/troubleshooting.md",
  "docs/troubleshooting.md#a-node-that-is-away": "repair/troubleshooting.md#a-node-is-down",
  "docs/troubleshooting.md#a-node-that-lies": "repair/incidents.md#a-misbehaving-node",
  "docs/troubleshooting.md#a-nodes-consumer-anew":
    "repair/troubleshooting.md#recreate-a-nodes-consumer",
  "docs/troubleshooting.md#when-history-was-changed":
    "repair/incidents.md#the-audit-log-was-altered",
  "docs/upgrade.md": "install/upgrade.md",
  "docs/upgrade.md#clusters-without-a-roster":
    "install/older-clusters.md#clusters-without-a-roster",
  "docs/upgrade.md#if-plantoml-is-lost": "install/older-clusters.md#if-plantoml-is-lost",
  "docs/verify.md": "security/verify.md",
  "members.md": "operate/members.md",
  "members.md#replace-the-ca": "operate/credentials.md#replace-the-ca",
  "operations.md": "operate/monitoring.md",
};

/** The anchor that GitHub gives a heading. */
export function anchor(title: string): string {
  return title
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
    .replaceAll(" ", "-");
}

/** Where PAGE or PAGE#SECTION is now. */
export function presentPlace(place: string): string {
  if (place in moves) return `docs/${moves[place]}`;
  const [page = "", section] = place.split("#");
  const moved = moves[page]?.split("#")[0];
  return moved === undefined ? place : `docs/${moved}#${section}`;
}

/** The Markdown of each stub, by its path. The site's script follows these links. */
export function formerPages(): Map<string, string> {
  const stubs = new Map<string, string>();
  for (const place of Object.keys(moves)) {
    const [page = "", section] = place.split("#");
    const present = presentPlace(place);
    const link = `[${present}](${relative(dirname(page), present)})`;
    const text =
      section === undefined
        ? `# This page has moved\n\nRead ${link} instead.\n`
        : `${stubs.get(page)}\nThe section \`${section}\` is now ${link}.\n`;
    stubs.set(page, text);
  }
  return stubs;
}
