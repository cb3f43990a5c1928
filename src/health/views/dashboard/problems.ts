/** @module The dashboard's warnings, with one card for each host. */
import { count, counted } from "../../../base/util/format.js";
import { markup, tag, untrusted, type Content, type Html } from "../../../base/html/markup.js";
import { folded, items, quiet, section } from "../../../base/html/parts.js";
import { placeOf, type Problem, type ProblemGroup } from "../../cluster/problems.js";

/** What is beyond these limits and can wait is folded, so that the keys stay in sight. */
const mostCards = 3;
const mostPerCard = 2;
const mostListed = 50;

export function problemsSection(groups: readonly ProblemGroup[]): Content {
  if (groups.length === 0) return "";
  const [shown, rest] = split(groups, mostCards);
  const summary = `${counted(rest.flatMap(({ problems }) => problems).length, "more warning")}: `;
  const more = folded(
    "more-hosts",
    [summary, untrusted(rest.map(placeOf).join(", "))],
    markup`<div>${rest.map(card)}</div>`,
  );
  return section("warnings", "Warnings", [shown.map(card), rest.length === 0 ? "" : more]);
}

function split<T extends { readonly isUrgent: boolean }>(
  all: readonly T[],
  most: number,
): [T[], T[]] {
  const shown = Math.max(most, all.filter(({ isUrgent }) => isUrgent).length);
  return [all.slice(0, shown), all.slice(shown)];
}

function card(group: ProblemGroup): Html {
  const { host, isUrgent, problems } = group;
  const place = placeOf(group);
  const id = place.replaceAll(" ", "-");
  const [shown, rest] = split(problems.slice(0, mostListed), mostPerCard);
  // The id of a list must not change when a warning of another kind appears.
  const idOf = (one: Problem): string => {
    const alike = problems.filter(({ codes }) => codes[0] === one.codes[0]);
    return `effects-${id}-${one.codes[0]}-${alike.indexOf(one)}`;
  };
  const list = (some: readonly Problem[]): Html =>
    markup`<ul>${some.map((one) => item(one, idOf(one)))}</ul>`;
  const left = problems.length - mostListed;
  return markup`<article class="${isUrgent ? "bad" : "warn"}"><h3>${host?.name === undefined ? "" : quiet("Host ")}${host ? untrusted(place) : "Cluster"} ${isUrgent ? tag("bad", "urgent") : host?.isDown === true ? tag("bad", "down") : ""}</h3>
${list(shown)}${rest.length === 0 ? "" : folded(`more-of-${id}`, `${count(rest.length)} more`, list(rest))}
${left > 0 ? markup`<p><code>thsm status</code> shows ${count(left)} more.</p>` : ""}</article>`;
}

function item({ text, effects, codes, isUrgent }: Problem, id: string): Html {
  const names = markup`<code class="quiet">${codes.join(" ")}</code>`;
  const rest = folded(
    id,
    counted(effects.length, "related warning"),
    items([...effects.map(untrusted), names]),
  );
  return markup`<li class="${isUrgent ? "urgent" : ""}">${untrusted(text)} ${effects.length === 0 ? names : rest}</li>`;
}
