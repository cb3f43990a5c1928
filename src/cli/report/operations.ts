/** @module The table of imports, backups, redeals, restores and destructions. */
import type { KeyOperation } from "../../audit/index.js";
import { count, minute } from "./format.js";
import { untrusted, markup, type Html } from "./markup.js";
import type { Report } from "./report.js";
import { table } from "./table.js";

/** Each kind has its own limit, so that routine rollovers cannot displace a restore. */
const maxPerKind = 1000;

export function operationsSection({ operations }: Report): Html {
  const seen = new Map<KeyOperation["kind"], number>();
  const newestFirst = operations.toReversed().filter(({ kind }) => {
    seen.set(kind, (seen.get(kind) ?? 0) + 1);
    return (seen.get(kind) ?? 0) <= maxPerKind;
  });
  const left = operations.length - newestFirst.length;
  const more = left === 0 ? "" : ` The ${count(left)} oldest are listed only with --json.`;
  const rows = table(
    `All operations in the audit log, newest first. During an import, a restore or a redeal with a dealer, the client holds the whole private key.${more}`,
    ["Time", "Operation", "Key", "Client", "Approved by", "Details", "THSM_KEY"],
    newestFirst.map(({ time, kind, key, label, client, approvedBy, text, seq }) => [
      markup`<span class="keep">${minute(time)}</span>`,
      markup`<strong>${kind}</strong>`,
      markup`<code>${key.slice(0, 12)}</code> ${untrusted(label)}`,
      untrusted(client),
      untrusted(approvedBy.join(", ")),
      untrusted(text),
      markup`<code>${seq}</code>`,
    ]),
  );
  const none = markup`<p>No key was imported, backed up, redealt, restored or destroyed.</p>`;
  return markup`<section><h2>Key operations</h2>
${operations.length === 0 ? none : rows}</section>`;
}
