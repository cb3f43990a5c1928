/** @module A program that does what thsm-report.service does. Its host counts as joined, so that status misses its reports. */
import { reportHost } from "../../../src/health/host-report.js";
import { HostFacts } from "../../../src/health/host/facts.js";

// oxlint-disable-next-line typescript/unbound-method -- It is called with its object.
const { reportOf } = HostFacts.prototype;
HostFacts.prototype.reportOf = function (resident, ...others) {
  return reportOf.call(this, { ...resident, isJoined: true }, ...others);
};
await reportHost(process.argv.slice(2), false);
