/** @module The table of keys by nodes. Pure. */
import type { KeyMargin } from "../../../client/index.js";
import { isBackedUp, isLoss, signersOf, type ClusterStatus } from "../../index.js";
import { groupKeys, keyText, titleOf } from "../../../base/util/key-groups.js";
import { count, counted, day, shortened } from "../../../base/util/format.js";
import { tabulate, type Cell, type Item, type Table } from "./table.js";

/** With more keys, those in the same state share a row. */
const mostRows = 10;
const mostListed = 5000;
const order = new Intl.Collator("en", { numeric: true });

interface Row extends KeyMargin {
  /** All keys of the row, including the first. */
  readonly keys: readonly KeyMargin[];
}

export function keyTable({ margins }: ClusterStatus): Table {
  const sorted = margins.toSorted(
    (a, b) =>
      a.spare - b.spare ||
      a.spareShares - b.spareShares ||
      order.compare(titleOf(a) ?? "", titleOf(b) ?? ""),
  );
  const rows = groupKeys(sorted, (key) =>
    margins.length <= mostRows ? key.keyId : stateOf(key),
  ).map(([, keys]) => ({ ...keys[0], keys }));
  return {
    id: "keys",
    heading: "Keys",
    caption:
      "The weakest first. A node that is down still has its share. A lost share is gone, for example with its disk.",
    ...tabulate(rows, {
      Key: nameCell,
      Nodes: holderItems,
      "#Needed": ({ threshold }) => threshold,
      "#May be down": (key) =>
        spareCell(
          key.spare,
          signersOf(key).length < key.threshold ? "cannot sign" : "signs from memory",
        ),
      "#May be lost": ({ spareShares }) => spareCell(spareShares, "needs a restore"),
      "Last backup": backupCell,
    }),
  };
}

function stateOf(key: KeyMargin): string {
  const { threshold, usable, lacking, spareShares, hasBackup } = key;
  return JSON.stringify([threshold, usable, lacking, spareShares, hasBackup, isBackedUp(key)]);
}

function nameCell(row: Row): Cell {
  const { keyId, keys, spare } = row;
  if (keys.length === 1) return { text: shortened(titleOf(row) ?? ""), remark: keyId.slice(0, 8) };
  const names = keys.slice(0, mostListed).map(keyText);
  if (keys.length > mostListed) names.push(`and ${count(keys.length - mostListed)} more`);
  const tone = spare < 0 ? "bad" : undefined;
  return { id: `keys-${keyId}`, text: counted(keys.length, "key"), tone, names };
}

function holderItems({ usable, lacking }: Row): Item[] {
  const items = usable.map((text): Item => ({ text, tone: "good" }));
  for (const { node, cause } of lacking)
    items.push({ text: node, tone: isLoss(cause) ? "bad" : "warn", remark: cause });
  return items.toSorted((a, b) => order.compare(a.text, b.text));
}

function spareCell(spare: number, otherwise: string): Cell {
  if (spare > 0) return spare;
  return spare === 0 ? { tone: "warn", text: "none" } : { tone: "bad", text: otherwise };
}

function backupCell(row: Row): Cell {
  if (!isBackedUp(row)) return row.hasBackup ? { tone: "bad", text: "missing" } : "none";
  const days = row.keys.flatMap(({ backupTime }) => (backupTime ? day(backupTime) : []));
  const [oldest = "yes", ...later] = new Set(days.toSorted());
  return [oldest, ...later.slice(-1)].join(" to ");
}
