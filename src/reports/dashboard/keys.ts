/** @module The dashboard's table of keys by nodes. */
import type { KeyMargin } from "../../client/index.js";
import { groupKeys, keyText, titleOf } from "../../util/key-groups.js";
import { count, counted, day, shortened } from "../format.js";
import { markup, tag, untrusted, type Content, type Html } from "../html/markup.js";
import { items, quiet, section } from "../html/parts.js";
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
  const rows = groups.flatMap(([, keys]) => keys.slice(0, 1).map((first) => rowOf(first, keys)));
  const caption =
    "The weakest first. A node that is down still has its share. A lost share is gone, for example with its disk.";
  const titles = ["Key", "Nodes", "#Needed", "#May be down", "#May be lost", "Last backup"];
  return section("keys", "Keys", table(caption, titles, rows), "There are no active keys.");
}

function rowOf(first: KeyMargin, keys: readonly KeyMargin[]): Content[] {
  const { usable, lacking, threshold, spare, spareShares, hasBackup } = first;
  const holders = [...usable.map((node) => ({ node, cause: undefined })), ...lacking];
  const nodes = holders
    .toSorted((a, b) => order.compare(a.node, b.node))
    .map(({ node, cause }) => [
      cause === undefined
        ? tag("good", `✓ ${node}`)
        : tag(
            isLoss(cause) ? "bad" : "warn",
            `✕ ${node}${cause === "unavailable" ? "" : `: ${cause}`}`,
          ),
      " ",
    ]);
  const [oldest, ...later] = new Set(
    keys.flatMap(({ backupTime }) => (backupTime ? day(backupTime) : [])).toSorted(),
  );
  const backup = isBackedUp(first)
    ? [oldest ?? "yes", ...later.slice(-1)].join(" to ")
    : tag("bad", "✕ missing");
  return [
    keys.length === 1
      ? markup`${untrusted(shortened(titleOf(first) ?? ""))} <code class="quiet">${first.keyId.slice(0, 8)}</code>`
      : listOf(first, keys),
    nodes,
    threshold,
    reserve(spare, signersOf(first).length < threshold ? "cannot sign" : "signs from memory"),
    reserve(spareShares, "needs a restore"),
    hasBackup ? backup : quiet("none"),
  ];
}

function listOf({ keyId, spare }: KeyMargin, keys: readonly KeyMargin[]): Html {
  const names = keys.slice(0, mostListed).map((key) => untrusted(keyText(key)));
  const more = keys.length > mostListed ? [`and ${count(keys.length - mostListed)} more`] : [];
  // During an outage, the affected zones must be visible at once. The script opens a list when its class changes.
  const open = spare < 0 ? markup` class="failing" open` : "";
  return markup`<details id="keys-${keyId}"${open}><summary>${counted(keys.length, "key")}</summary>${items([...names, ...more])}</details>`;
}

function reserve(spare: number, otherwise: string): Content {
  if (spare > 0) return spare;
  return spare === 0 ? tag("warn", "none") : tag("bad", otherwise);
}
