/**
 * @module Reads a socket without leaving copies of PINs or imported keys. By default, Node.js reads into a buffer of
 * 64 KiB, passes on a copy, and frees the buffer without erasing it. The option `onread` avoids that, but `net.Server`
 * does not offer it, so the connection's handle moves to a new socket.
 */
import { Socket, type SocketConstructorOpts } from "node:net";

/** All sockets share it, because each read is handled before the next one starts. */
const buffer = Buffer.alloc(64 * 1024);

/** `accepted` must come from a server with `pauseOnConnect`. A chunk is erased when `receive` returns. */
export function erasingSocket(accepted: Socket, receive: (chunk: Buffer) => void): Socket {
  const callback = (length: number): boolean => {
    receive(buffer.subarray(0, length));
    buffer.fill(0, 0, length);
    return true;
  };
  const handle: SocketConstructorOpts["handle"] = Reflect.get(accepted, "_handle");
  Reflect.set(accepted, "_handle", null);
  const options = { handle, allowHalfOpen: false, onread: { buffer, callback } };
  // The server counts the connection until the accepted socket is destroyed.
  return new Socket(options).on("close", () => accepted.destroy());
}
