/** @module Small parts that the dashboard and the audit report share. */
import { minute } from "../util/format.js";
import { markup, type Content, type Html, type Tone } from "./markup.js";

/** Shows `otherwise` if the contents are empty, as a table without rows is. */
export function section(id: string, title: string, contents: Content, otherwise = "None."): Html {
  const isEmpty = String(markup`${contents}`) === "";
  return markup`<section id="${id}"><h2>${title}</h2>
${isEmpty ? markup`<p class="quiet">${otherwise}</p>` : contents}</section>`;
}

export const signs = { good: "✓", warn: "!", bad: "✕", quiet: "·" } as const;

export function verdictBox(tone: Tone, title: string, ...lines: Content[]): Html {
  return markup`<section id="verdict" class="verdict ${tone}" role="status" aria-label="Verdict"><span class="sign" aria-hidden="true">${signs[tone]}</span>
<div><strong>${title}</strong>${lines.map((line) => line && markup`<p>${line}</p>`)}</div></section>`;
}

export function tile(
  name: string,
  value: string,
  remark: string,
  tone?: Tone,
  chart?: Content,
): Html {
  return markup`<div class="${tone}"><dt>${name}</dt><dd>${value} <small>${remark}</small>${chart}</dd></div>`;
}

/** The script keeps a list open by its id. */
export function folded(id: string, summary: Content, contents: Content): Html {
  return markup`<details id="${id}"><summary>${summary}</summary>${contents}</details>`;
}

export function items(all: readonly Content[]): Html {
  return markup`<ul>${all.map((one) => markup`<li>${one}</li>`)}</ul>`;
}

export function code(text: Content): Html {
  return markup`<code>${text}</code>`;
}

export function quiet(text: Content): Html {
  return markup`<span class="quiet">${text}</span>`;
}

/** Stays on one line. */
export function keep(text: Content): Html {
  return markup`<span class="keep">${text}</span>`;
}

/** A narrow column may break it only between the day and the time. */
export function when(time: string): Html {
  const [day, clock] = minute(time).split(" ");
  return markup`${keep(day)} ${keep(clock)}`;
}
