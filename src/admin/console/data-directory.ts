/** @module Root uses a node's console only with the rights of the node's user. */
import { readConfig } from "../../identity/settings-file.js";
import { asUserFor } from "../../base/process/service-user.js";
import { NodeDataConfig } from "../../identity/approvals/mailbox.js";

/** @throws as `userFor` */
export async function inDataDirectory(
  configFile: string,
  action: (dataDir: string) => Promise<void>,
): Promise<void> {
  const { dataDir } = await asUserFor(configFile, [], () =>
    readConfig(NodeDataConfig, configFile, true),
  );
  // The node's user may have the directory through its group, which shows only for a path inside it.
  await asUserFor(configFile, [`${dataDir}/console`], () => action(dataDir));
}
