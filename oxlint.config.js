/** The linter's rules. They hold the layers of docs/reference/architecture.md, and the boundary of docs/security/audit-scope.md. */
import { readdirSync } from "node:fs";

const base = "util process native validation metrics";
const formats = `${base} dns identity ceremony`;
const rules = `${formats} scheme streams keys`;
const member = `${rules} checkpoint members custodians evidence`;
const tools = `${member} client audit deployment diagnosis approvals knot`;

/** What each folder of src/ may import: whole folders, and after a slash, only a part of one. */
const layers = {
  util: "",
  native: "util",
  process: "util native",
  validation: "util",
  metrics: "util validation",
  dns: "",
  scheme: "util native",
  identity: base,
  checkpoint: `${base} identity`,
  approvals: `${base} identity`,
  knot: `${base} dns identity`,
  ceremony: `${formats} streams/wire`,
  "streams/wire": `${base} identity`,
  streams: `${base} identity checkpoint`,
  keys: `${formats} scheme streams/wire`,
  custodians: rules,
  evidence: rules,
  members: `${base} dns identity ceremony streams keys`,
  deployment: `${base} identity ceremony streams`,
  node: `${base} identity ceremony scheme checkpoint streams keys custodians approvals`,
  "node/vault": `${base} identity scheme streams/wire keys custodians`,
  agent: `${base} identity ceremony checkpoint streams keys evidence deployment`,
  client: member,
  audit: member,
  "pkcs11-bridge": `${base} dns ceremony client/index.js`,
  diagnosis: `${tools} node/config.js pkcs11-bridge/config.js pkcs11-bridge/check.js pkcs11-bridge/ckr.js pkcs11-bridge/rpc`,
  reports: tools,
  procedures: `${tools} reports node/index.js`,
  cli: `${formats} streams approvals custodians deployment knot diagnosis reports procedures client/index.js audit/index.js`,
  api: `${tools} procedures`,
};

const folders = readdirSync("src", { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && entry.name !== "addon")
  .map(({ name }) => name);
const unlisted = folders.filter((name) => !(name in layers));
if (unlisted.length > 0)
  throw new Error(`add src/${unlisted[0]} to the layers of oxlint.config.js`);

const message = "see the layers in docs/reference/architecture.md";

/** The patterns that keep the files of `folder` to its layer. */
function layerOf(folder) {
  const allowed = [folder, ...layers[folder].split(" ")];
  const forbidden = folders.filter((name) => !allowed.includes(name));
  const parts = allowed.filter((name) => name.includes("/"));
  return {
    group: [
      `../**/{${forbidden.join()}}/**`,
      ...parts.map((part) => `!../**/${part}${part.endsWith(".js") ? "" : "/**"}`),
    ],
    message,
  };
}

const noNats = { group: ["nats", "@nats-io/jetstream"], message: "this folder has no transport" };

const inVault =
  "only node/vault/ handles shares: add an operation to it (docs/security/audit-scope.md)";
/** Every function that reads, decrypts or encrypts a share. */
const noShares = [
  { group: ["**/vault/*", "!**/vault/index.js"], message: inVault },
  { group: ["**/native/{elliptic,hpke,secrets,symmetric}.js", "@hpke/*"], message: inVault },
  {
    group: ["**/wire/sealing.js", "**/custodians/*", "!**/custodians/joint-backup.js"],
    message: inVault,
  },
  { group: ["**/wire/share-message.js"], importNames: ["shareMessage"], message: inVault },
  { group: ["**/custodians/joint-backup.js"], importNames: ["encryptEnvelope"], message: inVault },
];
/** The methods that take or return a share or a sub-share. */
const shareMethods =
  "signer isShareOf proveShare backupOf isBackupOf contribute pieceOf isPiece addKey";

/** Further restrictions for the files of a layer. */
const restrictions = {
  scheme: [
    {
      group: ["*", "!./**", "!../**", "!bigint-mod-arith", "!node:crypto"],
      message: "scheme/ does no I/O",
    },
  ],
  "streams/wire": [noNats, { regex: "^\\.\\./[^.]", message: "wire formats import no transport" }],
  keys: [noNats, ...noShares],
  "node/vault": [
    noNats,
    { regex: "^\\.\\./[^.]", message: "the vault imports nothing else of the node" },
  ],
  node: noShares,
  diagnosis: [
    {
      group: ["**/process/{users,service-user}.js"],
      importNames: ["asOwner", "asUserFor"],
      message: "a check runs in a process of its user: use jobs/run-job.ts",
    },
  ],
  identity: [noNats],
  approvals: [noNats],
  ceremony: [noNats],
  cli: [{ group: ["**/no-roster/*", "!**/no-roster/index.js"], message }],
};

const writers =
  "appendFile chmod chown copyFile cp lchmod lchown link lutimes mkdir mkdtemp open rename rm rmdir symlink truncate unlink utimes writeFile";
const unguardedWrites = ["fs", "node:fs", "fs/promises", "node:fs/promises"].map((name) => ({
  name,
  importNames: [
    ...writers.split(" ").flatMap((one) => [one, `${one}Sync`]),
    ..."createWriteStream WriteStream promises default".split(" "),
  ],
  message: "use process/files.ts, which keeps root out of the services' directories",
}));

/** util/ and native/ are below process/, and only read. A node has left root's rights behind before it uses its files. */
const mayUseFs = ["util", "native", "node"];

function restricted(files, patterns, excludeFiles = [], paths = []) {
  return {
    files,
    excludeFiles,
    rules: { "no-restricted-imports": ["error", { patterns, paths }] },
  };
}

export default {
  plugins: ["typescript", "import", "promise", "node", "unicorn", "oxc"],
  categories: { correctness: "error", suspicious: "error" },
  ignorePatterns: ["dist", "node_modules"],
  rules: {
    eqeqeq: "error",
    "consistent-return": "off",
    "no-console": "error",
    "import/no-cycle": ["error", { ignoreTypes: false }],
    "import/no-default-export": "error",
    "typescript/consistent-type-imports": "error",
    "typescript/no-explicit-any": "error",
    "typescript/no-floating-promises": "error",
    // `() => void (x = y)` is how a short callback returns nothing.
    "typescript/no-meaningless-void-operator": "off",
    // The classes that validate messages and files are also the types of the plain objects that we write.
    "typescript/no-unsafe-class-instance-assignment": "off",
    "typescript/no-misused-promises": "error",
    "typescript/only-throw-error": "error",
    "typescript/switch-exhaustiveness-check": "error",
  },
  overrides: [
    restricted(["src/*.ts"], [{ group: ["./*/**", "!./util/**"], message }], ["src/index.ts"]),
    // A later override replaces an earlier one, so a subfolder follows its folder.
    ...Object.keys(layers)
      .toSorted()
      .map((folder) =>
        restricted(
          [`src/${folder}/**`],
          [layerOf(folder), ...(restrictions[folder] ?? [])],
          [],
          mayUseFs.includes(folder) ? [] : unguardedWrites,
        ),
      ),
    {
      files: ["src/node/**", "src/keys/**"],
      excludeFiles: ["src/node/vault/**"],
      rules: {
        "no-restricted-properties": [
          "error",
          ...shareMethods.split(" ").map((property) => ({ property, message: inVault })),
        ],
      },
    },
    {
      files: ["test/**", "tools/**"],
      rules: {
        "no-console": "off",
        "import/no-cycle": ["error", { ignoreTypes: true }],
        "typescript/no-unsafe-type-assertion": "off",
        // Partial stand-ins are cast to `never`.
        "typescript/no-unsafe-never": "off",
        "unicorn/consistent-function-scoping": "off",
      },
    },
    restricted(
      ["test/**"],
      [{ group: ["**/system/**"], message: "what several kinds of tests use is in test/support/" }],
      ["test/system/**"],
    ),
    { files: ["test/runner/reporter.ts"], rules: { "import/no-default-export": "off" } },
  ],
};
