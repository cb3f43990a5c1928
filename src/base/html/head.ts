/** @module The start of a page that loads nothing from elsewhere, for the audit report and the dashboard. */
import { hash } from "node:crypto";
import { Html, markup, type Content } from "./markup.js";

/** Permits only this inline style sheet. A page with a script may also fetch itself. */
export function policyFor(style: string, script?: string): string {
  const scripting =
    script === undefined ? "" : ` script-src ${digestOf(script)}; connect-src 'self';`;
  return `default-src 'none'; style-src ${digestOf(style)};${scripting} base-uri 'none'; form-action 'none'`;
}

function digestOf(text: string): string {
  return `'sha256-${hash("sha256", text, "base64")}'`;
}

/** Everything before `<body>`. `style` must be a constant of this program. */
export function pageHead(title: Content, style: string, policy: string): Html {
  return markup`<!doctype html>
<html lang="en" dir="ltr">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="${policy}">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="referrer" content="no-referrer">
<title>${title}</title>
<style>${Html.constant(style)}</style>
</head>`;
}
