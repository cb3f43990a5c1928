/** @module The dashboard's table of keys by nodes. */
import type { KeyMargin } from "../../client/index.js";
import { groupKeys, keyText, titleOf } from "../../util/key-groups.js";
import { count, counted, day, shortened } from "../format.js";
import { markup, untrusted, type Content, type Html } from "../html/markup.js";
import { table } from "../html/table.js";
import { isBackedUp, isLoss, signersOf } from "../../diagnosis/index.js";

/** With more keys, those in the same state share a row. */
const mostRows = 16;
const mostListed = 5000;
const order = new Intl.Collator("en", { numeric: true });

export function keysSection(margins: readonly KeyMargin[]): Html {
  const sorted = margins.toSorted(
    (a, b) =>
      a.spare - b.spare ||
      a.spareShares - b.spareShares ||
      order.compare(titleOf(a) ?? "", titleOf(b) ?? ""),
  );
  const groups = groupKeys(
    sorted,
    ({ keyId, threshold, usable, lacking, spareShares, hasBackup, backupCopies }) =>
      margins.length <= mostRows
        ? keyId
        : JSON.stringify([
            threshold,
            usable,
            lacking,
            spareShares,
            hasBackup,
            backupCopies?.length === 0,
          ]),
  );
  const rows = groups.flatMap(([, keys], index) =>
    keys.slice(0, 1).map((first) => rowOf(first, keys, index)),
  );
  const caption =
    "The weakest first. A node that is down still has its share. A lost share is gone, for example with its disk.";
  return markup`<section id="keys"><h2>Keys</h2>
${rows.length === 0 ? markup`<p>There are no active keys.</p>` : table(caption, ["Key", "Nodes", "#Needed", "#May be down", "#May be lost", "Last backup"], rows)}</section>`;
}

function rowOf(first: KeyMargin, keys: readonly KeyMargin[], index: number): Content[] {
  const { usable, lacking, threshold, spare, spareShares, hasBackup } = first;
  const holders = [...usable.map((node) => ({ node, cause: undefined })), ...lacking];
  const nodes = holders
    .toSorted((a, b) => order.compare(a.node, b.node))
    .map(({ node, cause }) =>
      cause === undefined
        ? markup`<span class="tag good">✓ ${node}</span> `
        : markup`<span class="tag ${isLoss(cause) ? "bad" : "warn"}">✕ ${node}${cause === "unavailable" ? "" : `: ${cause}`}</span> `,
    );
  const [oldest, ...later] = new Set(
    keys.flatMap(({ backupTime }) => (backupTime ? day(backupTime) : [])).toSorted(),
  );
  const backup = isBackedUp(first)
    ? [oldest ?? "yes", ...later.slice(-1)].join(" to ")
    : markup`<span class="tag bad">✕ missing</span>`;
  return [
    keys.length === 1
      ? markup`${untrusted(shortened(titleOf(first) ?? ""))} <code class="quiet">${first.keyId.slice(0, 8)}</code>`
      : listOf(keys, index),
    nodes,
    threshold,
    reserve(spare, signersOf(first).length < threshold ? "cannot sign" : "signs from memory"),
    reserve(spareShares, "needs a restore"),
    hasBackup ? backup : markup`<span class="quiet">none</span>`,
  ];
}

function listOf(keys: readonly KeyMargin[], index: number): Html {
  const items = keys.slice(0, mostListed).map((key) => markup`<li>${untrusted(keyText(key))}</li>`);
  const more =
    keys.length > mostListed ? markup`<li>and ${count(keys.length - mostListed)} more</li>` : "";
  // During an outage, the affected zones must be visible at once.
  const [id, open] = keys.some(({ spare }) => spare < 0)
    ? ["failing", markup` open`]
    : ["working", ""];
  return markup`<details id="${id}-${index}"${open}><summary>${counted(keys.length, "key")}</summary><ul>${items}${more}</ul></details>`;
}

function reserve(spare: number, otherwise: string): Content {
  if (spare > 0) return spare;
  return spare === 0
    ? markup`<span class="tag warn">none</span>`
    : markup`<span class="tag bad">${otherwise}</span>`;
}
