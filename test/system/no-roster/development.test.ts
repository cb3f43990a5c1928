/** @module Scripts for the development cluster of release 0.3.0, which had no roster. */
import { expect } from "chai";
import { pasteSections } from "../manual/pasted-page.js";

/** From that release's docs/repair/drills.md. */
const replacement = `thsm key generate --label ksk --algorithm ed25519
thsm key show ksk --pem >ksk.pem
thsm dev kill-node n1
rm -r "$THSM_DIR/nodes/n1/data"
thsm identity create --role node --name n4 --out drill/n4
ln -s ../n4 drill/nodes/n4
thsm cluster change --dir drill --retire n1 drill/n4/*.public.toml
echo 'stayUnlocked = true' >>drill/client/pkcs11d.toml
sed -i '/^destroyDelayDays/d; 1i destroyDelayDays = 1' drill/nodes/n3/node.toml
thsm dev down && thsm dev up --detach >env
for node in n2 n3; do
  console="thsm --config $THSM_DIR/nodes/$node/node.toml node approve"
  until requests=$($console | grep -oE '^[0-9a-f]{64}'); do sleep 1; done
  $console --yes $requests
done &
thsm key move n1 n4
thsm dev stop-node n2
thsm sign --key ksk -o sig ksk.pem
openssl pkeyutl -verify -rawin -pubin -inkey ksk.pem -sigfile sig -in ksk.pem
thsm audit verify
`;

for (const [flag, processes, differs] of [
  ["", "agent, archive, n2, n3, n4, nats, pkcs11d", "roster-differs"],
  ["--no-roster", "n2, n3, n4, nats, pkcs11d", "cluster-file-differs"],
]) {
  describe(`a script of release 0.3.0, after thsm dev up ${flag}`, function () {
    this.timeout(600_000);
    const script = `eval "$(thsm dev up --detach --dir ./drill --parties 3 --threshold 2 ${flag})"
cp drill/nodes/n2/cluster.toml outdated
${replacement}
cp outdated drill/nodes/n2/cluster.toml && rm -f drill/nodes/n2/cluster.roster-*
thsm dev start-node n2
thsm --json status || :
thsm dev down`;
    pasteSections({
      sections: [{ title: "a node is replaced, and another one has the old members", script }],
      cleanUp: "thsm dev down --dir drill",
      check(_, output) {
        expect(output).to.include(`stopped ${processes}\n`).and.include(`"${differs}"`);
      },
    });
  });
}
