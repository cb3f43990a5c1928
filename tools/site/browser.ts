/** @module The script of every page: the menu, the drawings, and whatever is wider than the screen. */
declare const mermaid: {
  initialize(settings: object): void;
  render(id: string, text: string): Promise<{ svg: string }>;
};

async function draw(blocks: readonly Element[]): Promise<void> {
  mermaid.initialize({ startOnLoad: false, theme: "neutral", fontFamily: "sans-serif" });
  for (const [at, code] of blocks.entries()) {
    const figure = document.createElement("figure");
    figure.innerHTML = (await mermaid.render(`drawing-${at}`, code.textContent)).svg;
    // A wide drawing scrolls before its text becomes too small to read.
    const svg = figure.querySelector("svg")!;
    svg.style.minWidth = `${0.65 * svg.viewBox.baseVal.width}px`;
    code.parentElement!.replaceWith(figure);
  }
  fit();
  document.querySelector(":target")?.scrollIntoView();
}

/** A table that is too wide shows each row as a block. Whatever is still too wide scrolls, also by keyboard. */
function fit(): void {
  const overflows = (box: Element): boolean => box.scrollWidth > box.clientWidth;
  const tables = [...document.querySelectorAll(".table")];
  for (const table of tables) table.classList.remove("stacked");
  for (const table of tables.filter(overflows)) {
    const titles = [...table.querySelectorAll("th")].map(({ textContent }) => textContent);
    for (const cell of table.querySelectorAll("td")) cell.dataset["title"] = titles[cell.cellIndex];
    table.classList.add("stacked");
  }
  for (const box of document.querySelectorAll<HTMLElement>("pre, figure, .table"))
    box.tabIndex = overflows(box) ? 0 : -1;
}

function showCurrentPage(): void {
  menu.scrollTop =
    (menu.querySelector<HTMLElement>("[aria-current]")?.offsetTop ?? 0) - innerHeight / 3;
}

// On a narrow screen, the menu is a popover that covers the page.
const menu = document.querySelector("nav")!;
const closeMenu = (): void => void menu.togglePopover(false);
menu.addEventListener("toggle", showCurrentPage);
menu.addEventListener("click", ({ target }) => {
  if (target instanceof HTMLAnchorElement) closeMenu();
});
document.addEventListener("focusin", ({ target }) => {
  if (!(target as Element).closest("nav, [popovertarget]")) closeMenu();
});

// A phone also reports a new size when its keyboard or its address bar appears.
let width = innerWidth;
addEventListener("resize", () => {
  if (innerWidth === width) return;
  width = innerWidth;
  closeMenu();
  fit();
});

fit();
showCurrentPage();
const drawings = [...document.querySelectorAll("code.language-mermaid")];
if (drawings.length > 0) void draw(drawings);
