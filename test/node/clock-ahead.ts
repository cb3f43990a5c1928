/**
 * @module A node whose clock is ahead: `--import` it. `?ms=N` sets the lead, and `&on=signal` defers it until the
 * process gets SIGUSR2.
 */
const query = new URL(import.meta.url).searchParams;
const { now } = Date;
let isAhead = query.get("on") !== "signal";
process.on("SIGUSR2", () => (isAhead = true));
Date.now = () => now() + (isAhead ? Number(query.get("ms")) : 0);
