// Stops with one line where the project cannot run. This is no shell script, because such a system may have no bash.
const [major] = process.versions.node.split(".").map(Number);

function fail(text) {
  console.error(text);
  process.exit(1);
}

if (process.platform !== "linux")
  fail("Threshold HSM needs Linux: run this command in a Debian 13 virtual machine or container");
if (major < 26) fail(`Node.js ${process.version} is too old: install version 26 or newer`);
