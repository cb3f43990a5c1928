/**
 * Inline SVG charts. Shapes take their colours from CSS classes, so that they adapt to light, dark and print.
 *
 * @module
 */
import { count } from "../util/format.js";
import { markup, type Html } from "./markup.js";

export interface Column {
  /** Only every few labels are drawn below the axis. */
  readonly label: string;
  readonly value: number;
}

interface ColumnChart {
  readonly id: string;
  readonly title: string;
  /** A one-sentence description of the chart, also used by screen readers. */
  readonly text: string;
  readonly columns: readonly Column[];
}

const width = 720;
const height = 190;
const left = 88;
const right = 40;
const bottom = 36;
const top = 16;

export function columnChart({ id, title, text, columns }: ColumnChart): Html {
  const highest = niceCeiling(Math.max(1, ...columns.map(({ value }) => value)));
  const step = (width - left - right) / Math.max(1, columns.length);
  const plot = height - top - bottom;
  const y = (value: number): number => top + plot * (1 - value / highest);
  const every = Math.max(1, Math.ceil(columns.length / 8));
  return markup`<figure>
    <svg viewBox="0 0 ${width} ${height}" role="img" aria-labelledby="${id}-title ${id}-text">
      <title id="${id}-title">${title}</title>
      <desc id="${id}-text">${text}</desc>
      ${[0, 0.5, 1].map((part) => grid(y(part * highest), part * highest))}
      ${columns.map(({ value, label }, index) => {
        const h = Math.max(value > 0 ? 1.5 : 0, (plot * value) / highest);
        const x = left + index * step;
        return markup`<rect
            class="column"
            x="${fixed(x + step * 0.1)}"
            y="${fixed(top + plot - h)}"
            width="${fixed(step * 0.8)}"
            height="${fixed(h)}"
          >
            <title>${label}: ${count(value)}</title></rect
          >${tick(index, every, x + step / 2, label)}`;
      })}
    </svg>
    <figcaption>${text}</figcaption>
  </figure>`;
}

/** Every second label is hidden on narrow screens. */
function tick(index: number, every: number, x: number, label: string): Html {
  if (index % every !== 0) return markup``;
  const kind = (index / every) % 2 === 1 ? "tick minor" : "tick";
  return markup`<text class="${kind}" x="${fixed(x)}" y="${height - 8}">${label}</text>`;
}

function grid(y: number, value: number): Html {
  return markup`<line class="grid" x1="${left}" x2="${width}" y1="${fixed(y)}" y2="${fixed(y)}" />
    <text class="axis" x="${left - 6}" y="${fixed(y + 4)}">${value < 10 ? value : count(value)}</text>`;
}

/** A small curve for a table cell or a tile. */
export function sparkline(values: readonly number[]): Html {
  if (values.length < 2) return markup``;
  const most = Math.max(1, ...values);
  const step = 120 / (values.length - 1);
  const points = values.map((value, i) => `${fixed(i * step)},${fixed(28 - (26 * value) / most)}`);
  return markup`<svg class="spark" viewBox="0 0 120 30" preserveAspectRatio="none" aria-hidden="true">
    <polygon class="area" points="0,28 ${points.join(" ")} 120,28" />
    <polyline class="line" points="${points.join(" ")}" />
  </svg>`;
}

/** Rounds up to 1, 2, 4 or 6 times a power of ten, so that the half is easy to read too. */
function niceCeiling(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  const factor = [1, 2, 4, 6, 10].find((one) => one * power >= value) ?? 10;
  return factor * power;
}

function fixed(value: number): string {
  return String(Math.round(value * 100) / 100);
}
