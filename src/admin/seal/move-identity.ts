/** @module Moves a stopped node's identity key into its vault, and its login and TLS key into its data directory. */
import { readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { parseToml, readText } from "../../identity/settings-file.js";
import { identityPlaceOf, readNodeConfig, type Conversion } from "../../node/index.js";
import { setValues } from "../join/set-value.js";

/**
 * Run this as the node's user, with the secret unlocked. `expected` is the node's public identity key.
 * `enrolledIn` is a further directory that may have the plain files.
 * @throws as `Conversion.moveIdentity`
 */
export async function moveIdentity(
  configFile: string,
  conversion: Conversion,
  expected: string,
  enrolledIn: string = dirname(configFile),
): Promise<void> {
  const config = await readNodeConfig(configFile);
  const { identityFile, dataDir } = config;
  const present = identityPlaceOf(configFile, config);
  const configDir = dirname(present.copy);
  const names = ["login.nk", "key.pem"].slice(0, present.plainFiles.length);
  const sources = identityFile === undefined ? [] : [identityFile, ...present.plainFiles];
  const plainFiles = names.map((name) => join(dataDir, name));
  const onStored = async (): Promise<void> => {
    if (identityFile === undefined) return;
    // A relative dataDir stays relative.
    const written = String(parseToml(await readText(configFile))["dataDir"]);
    const [loginFile, tlsKey] = names.map((name) => join(written, name));
    await setValues(configFile, { identityFile: undefined, loginFile, tlsKey });
  };
  // The table of features counts the move as done once identity.json is gone, so that file comes last.
  const usual = [...names, "identity.json"].flatMap((name) =>
    [enrolledIn, dataDir, configDir].map((dir) => join(dir, name)),
  );
  await conversion.moveIdentity({
    place: identityFile === undefined ? present : { ...present, plainFiles },
    sources,
    expected,
    onStored,
    leftovers: [...sources.toReversed(), ...usual],
    // After an interruption, node.toml no longer names the files. An editor may also have left a copy.
    suspects: (await readdir(configDir, { withFileTypes: true })).flatMap((one) =>
      one.isFile() ? join(configDir, one.name) : [],
    ),
  });
}
