import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Ajv2020 } from 'ajv/dist/2020.js';
import { expect, it } from 'vitest';
import { getJsonSchema, getSchemaFileName, KINDS, type Kind } from '../../../../src/core/spec/kinds/registry.ts';
import { checkText } from '../../../../src/core/spec/validate/check-document.ts';
import { readFolderFiles } from '../load-files.ts';

const root = join(import.meta.dirname, '../../../..');
const kinds = Object.keys(KINDS) as Kind[];

it.each(kinds)('the published schema of %s matches the code', (kind) => {
  expect(JSON.parse(readFileSync(join(root, 'schemas', getSchemaFileName(kind)), 'utf8'))).toEqual(
    JSON.parse(JSON.stringify(getJsonSchema(kind))),
  );
});

it('schemas/ has exactly one file for each kind', () => {
  expect(
    readdirSync(join(root, 'schemas'))
      .filter((name) => name.endsWith('.json'))
      .sort(),
  ).toEqual(kinds.map(getSchemaFileName).sort());
});

it('the published schemas are valid and can be used together', () => {
  const ajv = new Ajv2020({ strict: true, strictRequired: false, allowUnionTypes: true });
  for (const kind of kinds) ajv.addSchema(getJsonSchema(kind));
  for (const kind of kinds) expect(ajv.getSchema(getSchemaFileName(kind))).toBeTypeOf('function');
});

it('the documents of the bundled apps and the sample fleet are valid', () => {
  const kindOf = (path: string): Kind | null => {
    if (path.endsWith('app.yaml')) return 'App';
    if (path.endsWith('.job.yaml')) return 'Job';
    if (/^stacks\/[^/]+\.yaml$/.test(path)) return 'Stack';
    return path === 'fleet.yaml' ? 'Fleet' : null;
  };
  for (const folder of ['apps', 'fixtures/app-fleet'])
    for (const [path, text] of Object.entries(readFolderFiles(join(root, folder)))) {
      const kind = kindOf(path);
      if (kind) expect([path, checkText(kind, path, text).diagnostics]).toEqual([path, []]);
    }
});
