/** @module The socket that systemd hands to the daemon it starts: sd_listen_fds(3). */
import { HsmError } from "../base/errors.js";

const firstDescriptor = 3;

/**
 * The descriptor of the listening socket, or undefined without socket activation. Call it only once: it clears
 * the environment variables, so that child processes do not claim the socket.
 * @throws HsmError `ERR_INVALID_CONFIG` for more than one socket
 */
export function inheritedSocket(environment: NodeJS.ProcessEnv = process.env): number | undefined {
  const { LISTEN_PID: pid, LISTEN_FDS: count } = environment;
  for (const name of ["LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"]) delete environment[name];
  if (pid !== String(process.pid) || count === undefined) return undefined;
  if (count !== "1") {
    throw new HsmError(
      "ERR_INVALID_CONFIG",
      `expected one socket from the service manager, got ${count}: the socket unit must have exactly one ListenStream=`,
    );
  }
  return firstDescriptor;
}
