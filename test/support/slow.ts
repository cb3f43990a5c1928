/** @module `SLOW=1` adds the long loops. Every other value leaves them out. */
export const isSlow: boolean = process.env["SLOW"] === "1";
