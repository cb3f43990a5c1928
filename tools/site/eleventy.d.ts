/** The part of Eleventy's API that generate.ts uses. The package has no declarations. */
declare module "@11ty/eleventy" {
  export interface Configuration {
    setLibrary(format: "md", library: object): void;
    addTemplate(path: string, content: string, data?: object): void;
  }
  export class Eleventy {
    constructor(input: string, output: string, options: object);
    write(): Promise<unknown>;
  }
}
