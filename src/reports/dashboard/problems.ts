/** @module The dashboard's warnings, with one card for each host. */
import { count, counted } from "../format.js";
import { markup, tag, untrusted, type Content, type Html } from "../html/markup.js";
import { placeOf, type Problem, type ProblemGroup } from "../../diagnosis/cluster/problems.js";

/** What is beyond these limits and can wait is folded, so that the keys stay in sight. */
const mostCards = 3;
const mostPerCard = 2;
const mostListed = 50;

export function problemsSection(groups: readonly ProblemGroup[]): Content {
  if (groups.length === 0) return "";
  const [shown, rest] = split(groups, mostCards);
  const more = markup`<details id="more-hosts"><summary>${counted(rest.flatMap(({ problems }) => problems).length, "more warning")}: ${untrusted(rest.map(placeOf).join(", "))}</summary><div>${rest.map(card)}</div></details>`;
  return markup`<section id="warnings"><h2>Warnings</h2>${shown.map(card)}${rest.length === 0 ? "" : more}</section>`;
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
  // The script keeps a list open by its id.
  const id = place.replaceAll(" ", "-");
  const [shown, rest] = split(problems.slice(0, mostListed), mostPerCard);
  const items = (some: readonly Problem[]): Html =>
    markup`<ul>${some.map((one) => item(one, `${id}-${problems.indexOf(one)}`))}</ul>`;
  const left = problems.length - mostListed;
  return markup`<article class="${isUrgent ? "bad" : "warn"}"><h3>${host?.name === undefined ? "" : markup`<span class="quiet">Host</span> `}${host ? untrusted(place) : "Cluster"} ${isUrgent ? tag("bad", "urgent") : host?.isDown === true ? tag("bad", "down") : ""}</h3>
${items(shown)}${rest.length === 0 ? "" : markup`<details id="more-of-${id}"><summary>${count(rest.length)} more</summary>${items(rest)}</details>`}
${left > 0 ? markup`<p><code>thsm status</code> shows ${count(left)} more.</p>` : ""}</article>`;
}

function item({ text, effects, codes, isUrgent }: Problem, id: string): Html {
  const names = markup`<code class="quiet">${codes.join(" ")}</code>`;
  const rest = markup`<details id="effects-${id}"><summary>${counted(effects.length, "related warning")}</summary><ul>${effects.map((one) => markup`<li>${untrusted(one)}</li>`)}<li>${names}</li></ul></details>`;
  return markup`<li class="${isUrgent ? "urgent" : ""}">${untrusted(text)} ${effects.length === 0 ? names : rest}</li>`;
}
