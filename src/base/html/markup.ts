/**
 * HTML templates that escape every interpolated value, except the results of other such templates.
 *
 * @module
 */

/** An HTML fragment that is safe to insert. Only `markup` and `Html.constant` create one. */
export class Html {
  readonly #text: string;

  private constructor(text: string) {
    this.#text = text;
  }

  toString(): string {
    return this.#text;
  }

  static join(parts: TemplateStringsArray, values: readonly Content[]): Html {
    return new Html(String.raw({ raw: parts }, ...values.map(render)));
  }

  /** Wraps text without escaping it. Use it only for constants of this program. */
  static constant(text: string): Html {
    return new Html(text);
  }
}

export type Content = string | number | Html | undefined | readonly Content[];

export function markup(parts: TemplateStringsArray, ...values: readonly Content[]): Html {
  return Html.join(parts, values);
}

/** Browsers break a line at a space or a hyphen. A longer word would make its table wider than a sheet of paper. */
const longWord = /[^\s-]{32}/;

/** Isolates untrusted text, so that it cannot change the writing direction of the text around it. */
export function untrusted(text: string): Html {
  return longWord.test(text) ? markup`<bdi class="long">${text}</bdi>` : markup`<bdi>${text}</bdi>`;
}

export type Tone = "good" | "warn" | "bad" | "quiet";

/** A state in a coloured frame. The text must tell the state without the colour. */
export function tag(tone: Tone, text: Content): Html {
  return markup`<span class="tag ${tone}">${text}</span>`;
}

function render(value: Content): string {
  if (value === undefined) return "";
  if (value instanceof Html) return value.toString();
  if (typeof value === "object") return value.map(render).join("");
  return escape(String(value));
}

const entities: Readonly<Record<string, string>> = {
  "&": "&amp;",
  "<": "&lt;",
  ">": "&gt;",
  '"': "&quot;",
  "'": "&#39;",
  "`": "&#96;",
};

/** Escapes HTML, and shows invisible and control characters as code points. */
function escape(text: string): string {
  return text
    .replaceAll(/[&<>"'`]/g, (letter) => entities[letter] ?? "")
    .replaceAll(/[\p{Cc}\p{Cf}\p{Cs}\p{Co}\p{Cn}\p{Zl}\p{Zp}]/gu, (letter) => {
      const number = letter.codePointAt(0)?.toString(16).toUpperCase().padStart(4, "0");
      return `⟨U+${number}⟩`;
    });
}
