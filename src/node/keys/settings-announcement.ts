/** @module A node publishes its tokens and its deletion delay on THSM_KEY whenever they differ from what it last published. */
import type { Cluster } from "../../identity/cluster.js";
import { listTokenMembers } from "../../keys/token-members.js";
import { chainStart } from "../../streams/wire/envelope.js";
import { settingsKey } from "../../streams/wire/erasures.js";
import type { KeyDirectory } from "./key-directory.js";
import { KeyEventPublisher, type KeyEventPublisherOptions } from "./event-publisher.js";

/** THSM_KEY takes 64 KiB. A longer message would block all later key events of this node. */
const longestMembers = 60_000;

interface SettingsAnnouncementOptions extends KeyEventPublisherOptions {
  readonly cluster: Cluster;
  readonly directory: KeyDirectory;
  readonly destroyDelaySeconds: number;
}

/**
 * Call this only while the history is intact: a stream that is being replaced must receive nothing new. `previous` has the
 * tokens of this process's previous call, whose announcement may not be journaled yet.
 */
export async function announceSettings(
  options: SettingsAnnouncementOptions,
  previous?: Pick<Cluster, "tokens">,
): Promise<void> {
  const { cluster, directory, destroyDelaySeconds, log } = options;
  const members = listTokenMembers(cluster);
  const last = previous
    ? { members: listTokenMembers(previous), destroyDelaySeconds }
    : directory.ownSettings;
  const isSame = last?.members.join() === members.join();
  if (isSame && last.destroyDelaySeconds === destroyDelaySeconds) return;
  if (JSON.stringify(members).length > longestMembers) {
    log.error(
      { event: "too-many-token-members-to-announce", members: members.length },
      "cannot publish this node's settings: the tokens in cluster.toml have too many clients",
    );
    return;
  }
  const settings = { members, destroyDelaySeconds };
  await new KeyEventPublisher(options).publishStep(
    "node-settings",
    settingsKey,
    chainStart,
    settings,
  );
}
