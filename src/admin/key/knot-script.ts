/**
 * @module The shell script that gives Knot a batch of keys. The dealer knows neither Knot's keys nor when the script will
 * run, so the script itself skips the keys that Knot has, and computes all times.
 */
import { keymgrZone } from "../../dns/names.js";
import { shellQuote } from "../../health/host/fix-commands.js";
import { groupKeys } from "../../base/util/key-groups.js";
import type { BatchKey } from "./pregenerate.js";

/** In seconds. */
export interface Schedule {
  readonly lifetime: number;
  readonly overlap: number;
}

const roleFlags = { KSK: "ksk=yes zsk=no", ZSK: "ksk=no zsk=yes", CSK: "ksk=yes zsk=yes" };

/** `import-pkcs11` gets no algorithm, so that it takes the one of the zone's policy. */
const common = `# Run this on the name server as Knot's user. You can repeat it
# until Knot deletes one of these keys. After that, print it again.
# KNOT_CONF selects another configuration file.
set -eu
km() { keymgr \${KNOT_CONF:+-c "$KNOT_CONF"} "$zone" "$@"; }
add() {
  keys=$(km list)
  # A second import would reset the timers of a key that is in use.
  case "$keys" in *"$1 "*) return ;; esac
  km import-pkcs11 "$@" $(timers "$2")
}`;

/** As in Knot's own rollovers, a successor is published at the end of a lifetime. */
const scheduled = String.raw`# Prints the activation time and id of each ZSK that has no end yet, in order.
zsks() {
  echo "$keys" | sed -n '/ public-only/d; / retire=/d; / remove=/d
    s/^\([0-9a-f]*\) .* ZSK .* active=\([0-9]*\).*/\2 \1/p' | sort -n
}
signed_until() {
  km show-offline 2>/dev/null | awk 'BEGIN { t = 0 } /^;; Offline records/ { t = $5 } END { print t }'
}
# If its successors were deleted, the last ZSK must not retire before a new one signs.
begin() {
  keys=$(km list)
  [ -z "$(zsks)" ] || return 0
  echo "$keys" | sed -n '/ public-only/d; s/^\([0-9a-f]*\) .* ZSK .* remove=\([0-9]*\).*/\2 \1/p' |
    sort -n | tail -n 1 | while read -r end id; do
    [ "$end" -le "$(date +%s)" ] && continue
    if [ "$(signed_until)" -gt 0 ]; then
      printf '%s\n' "ZSK $id of $zone retires without a successor: see 'With an offline KSK' in docs/keys/rsa-in-advance.md" >&2
      exit 1
    fi
    km set "$id" retire=0 remove=0
  done
}
timers() {
  now=$(date +%s) last=$(zsks | sed -n '$s/ .*//p')
  if [ "$1" = ksk=yes ] && [ -n "$keys" ]; then
    echo publish=0 active=0 # a further KSK waits for you and the parent
  elif [ "$1" = ksk=yes ] || ! echo "$keys" | grep -q ' [CZ]SK '; then
    echo "publish=$now active=$now"
  else
    start=$((last + lifetime > now ? last + lifetime : now))
    # The key sets that an offline KSK has already signed lack this key.
    signed=$(signed_until)
    start=$((signed > start ? signed : start))
    echo "publish=$start active=$((start + overlap))"
  fi
}
# A ZSK gets its end only after it has a successor, so the last one keeps signing.
finish() {
  keys=$(km list)
  now=$(date +%s) old=
  zsks | while read -r active id; do
    end=$((active > now ? active : now))
    [ -z "$old" ] || km set "$old" "retire=$end" "remove=$((end + overlap))"
    old=$id
  done
  knotc ${"$"}{KNOT_CONF:+-c "$KNOT_CONF"} zone-keys-load "$zone" ||
    printf '%s\n' "Knot has not loaded the keys of $zone: start or reload it now" >&2
}`;

/** Without a `schedule`, Knot takes each key when its policy needs one. */
export function knotScript(keys: readonly BatchKey[], schedule: Schedule | undefined): string {
  const zones = groupKeys(keys, ({ zone, state }) => (state === "deleted" ? undefined : zone));
  return [
    "#!/bin/sh",
    schedule ? "# For a policy with manual: on." : "# For Knot 3.4.8 or later.",
    common,
    schedule
      ? `lifetime=${schedule.lifetime} overlap=${schedule.overlap}\n${scheduled}`
      : "timers() { echo for-later=yes; }",
    ...zones.flatMap(([zone, own]) =>
      [`\nzone=${shellQuote(keymgrZone(zone))}`].concat(
        schedule ? "begin" : [],
        own.map(({ id, role }) => `add ${shellQuote(id)} ${roleFlags[role]}`),
        schedule ? "finish" : [],
      ),
    ),
  ].join("\n");
}
