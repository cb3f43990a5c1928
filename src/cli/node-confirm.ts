/** @module `thsm node confirm`: the administrator of a node that has lost state compares it with another node. */
import { printMessage, prompted } from "../base/process/terminal.js";
import { askForReport, confirmState } from "../admin/console/state.js";
import { describeState } from "../admin/console/views/screens.js";
import { normalizeFingerprint } from "../identity/approvals.js";
import { defaultNodeConfig, onConsole } from "./node-prompts.js";
import { command, type Row } from "./row.js";

export const nodeConfirm: Row = command({
  description: "on a node: resume after a rollback or a lost file, or show the node's state code",
  flags: { "--code <code>": "confirm without a prompt, using the code of another node" },
  help: `
Run this on the node's own machine, as root or the node's user. --config
defaults to ${defaultNodeConfig}.

A node that was reverted, or has lost its record of guards, rosters or erasures,
locks the affected keys, and erases and deals nothing. Call the administrator of
another node. They run this command too, and read you their node's state code.
If both nodes see the same keys, guards, vetoes and roster, your node rebuilds
its records and resumes. The audit reports this.

Warning: never confirm a copy of a node while the original still exists.`,
  run: ({ code }, context) =>
    onConsole(context, async (site) => {
      if (code !== undefined)
        return await (await confirmState(site, normalizeFingerprint(code))).submit();
      const report = await askForReport(site);
      const text = describeState(report);
      if (report.lost.length === 0 || context.json === true || !process.stdin.isTTY)
        return { value: report, text };
      printMessage(text);
      const typed = normalizeFingerprint(await prompted("State code of another node: "));
      return await (await confirmState(site, typed, report)).submit();
    }),
});
