/** @module `thsm knot setup`. */
import { getServers } from "node:dns";
import { resolve } from "node:path";
import { InvalidArgumentError } from "commander";
import { installedModule } from "../health/host/services/programs.js";
import { withALabels } from "../dns/names.js";
import { isServerAddress } from "../dns/query.js";
import { HsmError } from "../base/errors.js";
import { secondaryConfig, sourceConfig, type Layout } from "../knot/generate.js";
import { installSigner } from "../knot/install.js";
import { defaultPinFile } from "../admin/join/identity.js";
import { command, type Row } from "./row.js";
import { repeatable } from "./parse.js";

export const knotSetup: Row = command({
  description:
    "write this signer's part of Knot's configuration, and print what the other servers need",
  flags: {
    "--listen <address>": {
      help: "this signer's address, as ADDRESS, ADDRESS@PORT or ADDRESS@PORT@tls",
      parse: address,
    },
    "--peer <address>": { help: "the other one of two signers", parse: address },
    "--second": "this is the second of two signers, and has the first one's TSIG keys",
    "--source <address>": {
      help: "a server of the unsigned zones (repeatable; default: zone files)",
      parse: repeatable(address),
    },
    "--secondary <address>": {
      help: "a server that transfers the signed zones (repeatable)",
      parse: repeatable(address),
    },
    "--parent <address>": {
      help: "a validating resolver, or a server of the parent (repeatable; default: this host's resolver)",
      parse: repeatable(address),
    },
    "--catalog <zone>": {
      help: "sign the members of this catalog zone at the source (repeatable)",
      parse: repeatable(zoneName),
    },
    "--zone <zone>": { help: "sign this zone (repeatable)", parse: repeatable(zoneName) },
    "--policy <item=value>": {
      help: "a setting of Knot's policy, such as nsec3=on; an empty value removes it (repeatable)",
      parse: repeatable(matching(/^[a-z\d-]+=[\w /-]*$/)),
    },
    "--token <label>": { help: "the token", parse: matching(/^[\w-]+$/), default: "dns" },
    "--pin-source <file>": {
      help: "the file with the name server's PIN",
      parse: path,
      default: defaultPinFile,
    },
    "--module <file>": { help: "the PKCS#11 module (default: the installed one)", parse: path },
    "--storage <directory>": { help: "Knot's storage", parse: path, default: "/var/lib/knot" },
    "--knot-config <file>": {
      help: "Knot's configuration file",
      parse: path,
      default: "/etc/knot/knot.conf",
    },
  },
  help: `
Writes thsm.conf and any missing TSIG keys beside knot.conf, which then
includes them. To change something, run it again with all flags. Only the
policy keeps its earlier settings. See docs/guides/setup.md.

Example:
  thsm knot setup --listen 192.0.2.11 --source 192.0.2.10 \\
    --secondary 198.51.100.1 --catalog catalog.invalid`,
  async run(flags) {
    const { token, pinSource, module = installedModule(), policy = [] } = flags;
    const layout: Layout = {
      source: [],
      secondary: [],
      parent: getServers().filter(isServerAddress).slice(0, 1),
      catalog: [],
      zone: [],
      ...flags,
      policy: Object.fromEntries(policy.map((one) => one.split("="))),
      keystore: `pkcs11:token=${token};pin-source=${pinSource} ${module}`,
    };
    const needs = {
      source: "listen",
      secondary: "listen",
      catalog: "source",
      peer: "source secondary",
      second: "peer",
    };
    for (const [flag, others] of Object.entries(needs))
      for (const other of flag in flags ? others.split(" ") : [])
        if (!(other in flags))
          throw new HsmError("ERR_INVALID_ARGUMENT", `--${flag} needs --${other}`);
    const { file, hasChanged } = await installSigner(layout, flags.knotConfig);
    const source = flags.source && sourceConfig(layout);
    const secondary = flags.secondary && secondaryConfig(layout);
    const lines = [
      hasChanged ? `Wrote ${file}. Run systemctl restart knot.` : `${file} is up to date.`,
      source &&
        `# On the source, copy source.tsig beside knot.conf, and add this:\n${source.trimEnd()}`,
      secondary &&
        `# On each secondary, copy secondaries.tsig beside knot.conf, and add this:\n${secondary.trimEnd()}`,
    ];
    return {
      value: { version: 1, file, hasChanged, source, secondary },
      text: lines.filter(Boolean).join("\n\n"),
    };
  },
});

function address(text: string): string {
  if (isServerAddress(text) && !/^(0\.0\.0\.0|::)(@|$)/.test(text)) return text;
  throw new InvalidArgumentError("Use one IP address, and write a port as in 192.0.2.1@5353.");
}

/** The value goes into Knot's configuration, where a quote or a line break would end it. */
function matching(form: RegExp): (text: string) => string {
  return (text) => {
    if (form.test(text)) return text;
    throw new InvalidArgumentError(`It must have the form ${form.source}.`);
  };
}

function zoneName(text: string): string {
  return matching(/^(\w|\\\d{3}|[./-])+$/)(withALabels(text));
}

function path(text: string): string {
  return matching(/^[^\s";*]+$/)(resolve(text));
}
