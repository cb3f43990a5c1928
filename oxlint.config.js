/** The linter's rules. They hold the layers of docs/reference/architecture.md, and the boundary of docs/security/audit-scope.md. */
import { readdirSync } from "node:fs";
import { dirname, join, relative } from "node:path";

const base = "base/util base/process base/native base/validation base/metrics";
const formats = `${base} dns identity keys/ceremony`;
const streams = "streams streams/wire";
const rules = `${formats} scheme ${streams} keys`;
const member = `${rules} streams/checkpoint streams/members keys/custodians keys/evidence keys/copies`;
const tools = `${member} client audit deployment health identity/approvals knot`;
const views = "base/html health/views admin/views";

/**
 * What each layer of src/ may import: other layers, and single files. A layer is a folder, without those of its subfolders that
 * are layers themselves. `admin/views` stands for the folder `views` of every feature. Each layer may import the files that lie
 * directly in base/.
 */
const layers = {
  base: "base/util",
  "base/util": "",
  "base/html": "base/util",
  "base/native": "base/util",
  "base/process": "base/util base/native",
  "base/validation": "base/util",
  "base/metrics": "base/util base/validation",
  dns: "base/util base/validation",
  scheme: "base/util base/native",
  identity: base,
  "identity/approvals": `${base} identity`,
  knot: `${base} dns identity`,
  "streams/wire": `${base} identity`,
  "streams/checkpoint": `${base} identity`,
  streams: `${base} identity streams/wire streams/checkpoint`,
  "streams/members": `${base} identity ${streams}`,
  "keys/ceremony": `${formats} streams/wire`,
  keys: `${formats} scheme streams/wire`,
  "keys/custodians": rules,
  "keys/evidence": rules,
  "keys/copies": `${rules} keys/custodians`,
  deployment: `${base} identity ${streams}`,
  "node/vault": `${base} identity scheme streams/wire keys keys/custodians`,
  node: `${base} identity identity/approvals scheme ${streams} streams/checkpoint keys keys/ceremony keys/custodians node/vault`,
  agent: `${base} identity ${streams} streams/checkpoint keys keys/evidence deployment`,
  client: member,
  audit: member,
  "pkcs11-bridge": `${base} dns client/index.ts`,
  health: `${tools} node/config.ts pkcs11-bridge/config.ts pkcs11-bridge/check.ts pkcs11-bridge/ckr.ts pkcs11-bridge/rpc/`,
  "health/views": `${tools} base/html`,
  "admin/views": `${tools} ${views}`,
  admin: `${tools} ${views} node/index.ts`,
  cli: `${formats} ${streams} identity/approvals keys/custodians deployment knot health ${views} admin client/index.ts audit/index.ts`,
  ".": `${tools} admin`,
};

/** The source files, by their folder in src/. */
const folders = Map.groupBy(
  readdirSync("src", { recursive: true }).filter((file) => file.endsWith(".ts")),
  dirname,
);

function findLayer(folder) {
  if (/^admin\/[^/]+\/views/.test(folder)) return "admin/views";
  if (folder in layers) return folder;
  if (!folder.includes("/")) throw new Error(`add src/${folder} to the layers of oxlint.config.js`);
  return findLayer(dirname(folder));
}

const message = "see the layers in docs/reference/architecture.md";

/** The pattern of all imports that would lead from this folder out of what its layer may use. */
function forbiddenImports(folder) {
  const layer = findLayer(folder);
  const allowed = ["base", layer, ...layers[layer].split(" ")];
  const paths = [];
  for (const [target, files] of folders) {
    if (allowed.includes(findLayer(target)) || allowed.includes(`${target}/`)) continue;
    const path = relative(folder, target);
    const prefix = path.startsWith("..") ? path : `./${path}`;
    const others = files.filter((file) => !allowed.includes(file));
    const names = others.map((file) => relative(target, file).slice(0, -".ts".length));
    const name = others.length === files.length ? "[^/]+" : `(${names.join("|")})`;
    paths.push(`${prefix.replaceAll(".", "\\.")}/${name}`);
  }
  return { regex: `^(${paths.join("|")})\\.js$`, message };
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
  "streams/wire": [noNats],
  keys: [noNats, ...noShares],
  "node/vault": [noNats],
  node: noShares,
  health: [
    {
      group: ["**/process/{users,service-user}.js"],
      importNames: ["asOwner", "asUserFor"],
      message: "a check runs in a process of its user: use jobs/run-job.ts",
    },
  ],
  identity: [noNats],
  "identity/approvals": [noNats],
  "keys/ceremony": [noNats],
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
  message: "use base/process/files.ts, which keeps root out of the services' directories",
}));

/** base/util/ and base/native/ are below base/process/, and only read. A node has left root's rights behind before it uses its files. */
const mayUseFs = ["base", "base/util", "base/native", "node", "."];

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
    ...folders.keys().map((folder) => {
      const layer = findLayer(folder);
      return restricted(
        [join("src", folder, "*.ts")],
        [forbiddenImports(folder), ...(restrictions[layer] ?? [])],
        [],
        mayUseFs.includes(layer) ? [] : unguardedWrites,
      );
    }),
    {
      files: ["src/node/**", "src/keys/*.ts"],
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
