/**
 * @module Sends heartbeats while the node waits for disk space, to show that it is running and why it does not
 * sign.
 */
import { randomBytes } from "node:crypto";
import { describeError } from "../../base/errors.js";
import { toBase64url } from "../../base/util/encoding.js";
import type { IdentityKey } from "../../identity/identity-key.js";
import { softwareVersion } from "../../base/package.js";
import { pause } from "../../base/util/waiting.js";
import { connectUnlessStopped, type BrokerOptions } from "../broker.js";
import { beatMs, HeartbeatSender } from "./heartbeats.js";

/**
 * Runs until `signal` fires. Never throws, because the node must keep waiting even if it cannot send
 * heartbeats.
 */
export async function sendFullDiskHeartbeats(
  options: BrokerOptions & { readonly key: IdentityKey },
): Promise<void> {
  const { config, key, log, signal } = options;
  try {
    const connection = await connectUnlessStopped(options);
    const boot = toBase64url(randomBytes(16));
    const heartbeats = new HeartbeatSender({
      node: config.name,
      boot,
      key,
      connection,
      now: Date.now,
    });
    while (!signal.aborted) {
      heartbeats.beat({ queued: 0, activeKeys: 0, software: softwareVersion, lacks: "room" });
      await pause(beatMs, signal);
    }
    await connection.close();
  } catch (error) {
    if (!signal.aborted)
      log.warn(
        { event: "cannot-say-what-it-waits-for", error: describeError(error) },
        "cannot send heartbeats while the disk is full",
      );
  }
}
