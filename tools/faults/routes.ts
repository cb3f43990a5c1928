/**
 * @module Tells whether the NATS servers reach each other again. After a cut, TCP waits about as long as the cut has lasted
 * before it retransmits. An isolated leader passes its health check meanwhile, so the next fault would hit a second server.
 */

/** `sockets` maps each server's address to the output of `ss -Htno` on its host. */
export function areConnected(sockets: ReadonlyMap<string, string>): boolean {
  const between = [...sockets.values()]
    .flatMap((text) => text.replaceAll(/\[::ffff:|\]/g, "").split("\n"))
    .map((line) => {
      const [state, , , local = "", peer = "", timer = ""] = line.split(/\s+/);
      const [from = "", to = ""] = [local, peer].map((end) => end.split(":")[0]);
      const works = state === "ESTAB" && !/^timer:\(on,.*,[1-9]\d*\)$/.test(timer);
      return { local, peer, from, to, works };
    })
    .filter(({ from, to }) => from !== to && sockets.has(to));
  const ends = new Set(between.map(({ local, peer }) => `${local} ${peer}`));
  const pairs = new Set(between.map(({ from, to }) => `${from} ${to}`));
  return (
    pairs.size === sockets.size * (sockets.size - 1) &&
    between.every(({ local, peer, works }) => works && ends.has(`${peer} ${local}`))
  );
}
