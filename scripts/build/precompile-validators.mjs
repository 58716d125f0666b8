// A bundler plugin that writes the code that ajv generates for each schema to a file, and replaces
// src/core/spec/validate/precompiled.ts with a module that loads those files on demand.
import path from 'node:path';
import { root } from '../setup/set-up.mjs';

const SPEC = path.join(root, 'src', 'core', 'spec');

const LOADER = `import { createRequire } from 'node:module';
export const isKnownValid = (kind, value) => createRequire(import.meta.url)(\`./validators/\${kind}.cjs\`)(value);`;

export const precompileValidators = {
  name: 'precompile-validators',
  enforce: 'pre',
  async load(id) {
    if (id !== path.join(SPEC, 'validate', 'precompiled.ts')) return null;
    for (const [kind, source] of await generateValidators())
      this.emitFile({ type: 'asset', fileName: `validators/${kind}.cjs`, source });
    return LOADER;
  },
};

/** Returns the text of a CommonJS module for each kind of document and manifest. */
export async function generateValidators() {
  const { KINDS, getJsonSchema } = await importSource('kinds/registry.ts');
  const { createAjv } = await importSource('validate/validator.ts');
  const { default: toStandaloneCode } = await import('ajv/dist/standalone/index.js');
  const { MANIFEST_SCHEMAS } = await importSource('../archive/manifest.ts');
  const { StatusDocumentSchema } = await importSource('status-schema.ts');
  const otherSchemas = { ...MANIFEST_SCHEMAS, StatusDocument: StatusDocumentSchema };
  const documentSchemas = Object.keys(KINDS).map((kind) => [kind, getJsonSchema(kind)]);
  return new Map(
    [...documentSchemas, ...Object.entries(otherSchemas)].map(([kind, schema]) => {
      const ajv = createAjv({ allowUnionTypes: true, messages: false, code: { source: true } });
      return [kind, toStandaloneCode(ajv, ajv.compile(schema))];
    }),
  );
}

/** The build may run on a Node.js that cannot import TypeScript. */
async function importSource(file) {
  const { runnerImport } = await import('vite');
  return (await runnerImport(path.join(SPEC, file), { root, configFile: false, logLevel: 'error' })).module;
}
