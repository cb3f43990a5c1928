/** @module The transcripts of guards and ceremonies, each of which begins a printed page. */
import type { Transcript } from "../../../audit/index.js";
import { count } from "../../../base/util/format.js";
import { markup, type Html } from "../../../base/html/markup.js";
import type { Report } from "./report.js";
import { table } from "../../../base/html/table.js";
import { evidenceOf, factsOf, rrsigRows, rrsigTitles, titleOf } from "./transcript-text.js";

const maxPages = 200;

export function ceremonySections({ transcripts }: Report): Html {
  const left = transcripts.length - maxPages;
  const more =
    left > 0
      ? markup`<p>The ${count(left)} oldest statements are listed only with --json.</p>`
      : "";
  return markup`${transcripts.slice(-maxPages).toReversed().map(page)}${more}`;
}

function page(transcript: Transcript): Html {
  const { id, omitted } = transcript;
  const { files, commands } = evidenceOf(transcript);
  const more = omitted === 0 ? "" : ` ${count(omitted)} more are not listed.`;
  return markup`<section class="transcript"><h2>${titleOf(transcript)}</h2>
${table("The statement according to the audit log.", ["Item", "Value"], factsOf(transcript))}
${table(`The RRSIGs of its RRsets, among the requests that this report covers.${more}`, rrsigTitles, rrsigRows(transcript))}
<p><code>thsm ceremony audit ${id.slice(0, 12)} --out DIR</code> writes the files below. These commands verify them:</p>
${preformatted(commands.join("\n"))}
${[...files].map(([name, text]) => markup`<details${name === "statement.txt" ? markup` open` : ""}><summary>${name}</summary>${preformatted(text)}</details>`)}</section>
`;
}

/** `markup` would show a line break in a value as a code point. */
function preformatted(text: string): Html {
  return markup`<pre>${text
    .trimEnd()
    .split("\n")
    .map((line) => markup`${line}\n`)}</pre>`;
}
