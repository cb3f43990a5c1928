/** @module A node on a platform for which the elliptic addon was not built: `--import` it. */
const dlopen = process.dlopen.bind(process);

process.dlopen = (module, file) => {
  if (file.endsWith("elliptic.node")) throw new Error("wrong ELF class");
  dlopen(module, file);
};
