/**
 * @module The page's only script. It shows the page's age, marks it when it is stale, and updates its contents if it came from
 * a server. After its first update, a server's page ages by the browser's clock alone, because the two clocks may differ.
 *
 * - `patch` changes only the nodes that differ, which keeps the selection and the focus. Nothing may postpone an update.
 *   An element with an id can come or go without displacing its siblings.
 * - A restarted server has no result yet, so the page keeps the old one and its age.
 * - A list that has moved is a new node, so `reload` restores its state by its id.
 * - The server checks rarely until someone opens the page, so the first result may be older by one period.
 */
export const script = `
const isLive = location.protocol.startsWith("http");
const main = document.querySelector("main");
const facts = main.dataset;
let checkedMs = Number(facts.time);
let updatedMs = isLive ? Math.min(Date.now(), checkedMs + Number(facts.fresh)) : checkedMs;
function tick() {
  const seconds = Math.max(0, Math.round((Date.now() - checkedMs) / 1000));
  const [unit, size] = [["days", 86400], ["hours", 3600], ["minutes", 60]].find(([, one]) => seconds >= 2 * one) ?? ["s", 1];
  for (const age of document.querySelectorAll(".age")) age.textContent = Math.floor(seconds / size) + " " + unit + " ago";
  const isStale = Math.abs(Date.now() - updatedMs) > facts.fresh;
  document.body.classList.toggle("is-stale", isStale);
  document.title = (isStale ? "Stale: " : "") + facts.title;
}
function patch(old, next) {
  if (old.isEqualNode(next)) return;
  if (!old.tagName || old.tagName !== next.tagName || old.id !== next.id) return old.replaceWith(next);
  for (const { name } of [...old.attributes]) if (name !== "open" && !next.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) old.setAttribute(name, value);
  const [had, has] = [old, next].map(({ children }) => new Set([...children].map(({ id }) => id)));
  for (const one of [...old.children]) if (one.id && !has.has(one.id)) one.remove();
  const olds = [...old.childNodes];
  let at = 0;
  for (const one of [...next.childNodes]) {
    if (!olds[at] || (one.id && !had.has(one.id))) old.insertBefore(one, olds[at] ?? null);
    else patch(olds[at++], one);
  }
  for (const one of olds.slice(at)) one.remove();
}
async function reload() {
  const reply = await fetch(location.href, { cache: "no-store", signal: AbortSignal.timeout(10000) });
  const next = new DOMParser().parseFromString(await reply.text(), "text/html").querySelector("main");
  if (next.dataset.time === facts.time || "pending" in next.dataset) return;
  const focused = document.activeElement;
  const lists = [...document.querySelectorAll("details")].map((one) =>
    [one.id, one.open, one.className, one.lastChild.scrollTop, focused.closest("details") === one]);
  patch(main, next);
  for (const [id, isOpen, state, top, hadFocus] of lists) {
    const list = document.getElementById(id);
    if (!list) continue;
    list.open = isOpen || (list.open && list.className !== state);
    list.lastChild.scrollTop = top;
    if (hadFocus && !focused.isConnected) list.firstChild.focus({ preventScroll: true });
  }
  checkedMs = updatedMs = Date.now();
  tick();
}
const poll = () => reload().catch(() => {}).then(() => setTimeout(poll, 1000));
tick();
setInterval(tick, 1000);
if (isLive) poll();
`;
