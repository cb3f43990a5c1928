/**
 * @module The checks suggest copying files and editing server.conf. With a roster, bundles and agents do that, so these
 * commands take their place. They are constants, which no configuration can influence.
 */
import type { DoctorCode } from "./doctor-codes.js";

export const rejoin =
  "thsm join BUNDLE    # with a new bundle from thsm cluster bundle, on the admin workstation";
const onServers = "thsm doctor    # on each NATS server, whose agent maintains its configuration";

/** The first match of `CODE command` applies. */
const cures: readonly (readonly [RegExp, string])[] = [
  [/^PERMISSION_LEFT /, "thsm agent set --lock    # on that NATS server"],
  [/^STREAM_FILLS .*server\.conf/, "thsm agent set --storage SIZE    # on each NATS server"],
  [
    /^STREAM_FILLS /,
    "thsm audit archive --now    # on each archiving auditor; or on each NATS server: thsm agent set --storage SIZE",
  ],
  [
    /^CERTIFICATE_ENDS thsm cluster renew/,
    "thsm cluster renew --dir ./cluster    # on the admin workstation; a machine whose certificate has expired needs thsm join (docs/certificates.md)",
  ],
  [
    /^(CONSUMER_WRONG thsm provision|(PERMISSION_MISSING|SERVER_REFUSES) thsm cluster change)|# after copying/,
    onServers,
  ],
  [/EDITOR.* \/etc\/nats\/server\.conf && nats-server -t/, onServers],
  [/EDITOR.*server\.conf/, "systemctl restart thsm-agent    # which regenerates server.conf"],
  [/\bcp .*\bcluster\//, rejoin],
];

export function cureWithRoster(code: DoctorCode, command: string): string {
  // These checks know about agents.
  if (code === "SERVER_UNSYNCED" || command.includes("--key-storage")) return command;
  const cure = cures.find(([pattern]) => pattern.test(`${code} ${command}`))?.[1];
  return (cure ?? command)
    .replace(/; then install the files that it names.*/, "")
    .replace(/--retire (\S+) NEW\.public\.toml/, "--replace $1 --lost PART")
    .replaceAll("nats-server --signal reload", "systemctl reload thsm-nats")
    .replaceAll(/(?<=systemctl (?:re)?start )nats-server/g, "thsm-nats");
}
