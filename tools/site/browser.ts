/** @module The script of every page: the menu and the drawings. */
declare const mermaid: {
  initialize(settings: object): void;
  render(id: string, text: string): Promise<{ svg: string }>;
};

async function draw(blocks: readonly Element[]): Promise<void> {
  mermaid.initialize({ startOnLoad: false, theme: "neutral", fontFamily: "sans-serif" });
  for (const [at, code] of blocks.entries()) {
    const figure = document.createElement("figure");
    figure.tabIndex = 0;
    figure.innerHTML = (await mermaid.render(`drawing-${at}`, code.textContent)).svg;
    // A wide drawing scrolls before its text becomes too small to read.
    const svg = figure.querySelector("svg")!;
    svg.style.minWidth = `${0.65 * svg.viewBox.baseVal.width}px`;
    code.parentElement!.replaceWith(figure);
  }
  document.querySelector(":target")?.scrollIntoView();
}

const menu = document.querySelector("details")!;
const wide = matchMedia("(min-width: 60rem)");
wide.addEventListener("change", () => (menu.open = wide.matches));
menu.open = wide.matches;
menu.scrollTop =
  (menu.querySelector<HTMLElement>("[aria-current]")?.offsetTop ?? 0) - innerHeight / 3;
const drawings = [...document.querySelectorAll("code.language-mermaid")];
if (drawings.length > 0) void draw(drawings);
