// The package has no declarations beside its CommonJS files. `validators.ts` takes from each file only what it exports.
declare module "class-validator/cjs/*" {
  export * from "class-validator";
}
