/** @module Exit codes that commands share. */

/** The last line of the help of each command that has no exit code of its own. */
export const exitCodes = "Exit codes: 0 success, 1 usage error, 2 failure.";

/** An audit command has findings. */
export const findingsExitCode = 3;
