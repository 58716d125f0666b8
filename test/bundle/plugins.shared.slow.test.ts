// Checks that the code which the build generates or rewrites behaves like the sources.

import { createRequire } from 'node:module';
import { runInThisContext } from 'node:vm';
import { beforeAll, describe, expect, it } from 'vitest';
import { MANIFEST_SCHEMAS } from '../../src/core/archive/manifest.ts';
import { API_VERSION, getJsonSchema, KINDS, type Kind } from '../../src/core/spec/kinds/registry.ts';
import { StatusDocumentSchema } from '../../src/core/spec/status-schema.ts';
import { compileValidator } from '../../src/core/spec/validate/validator.ts';
import { sampleGroup, sampleManifest } from '../core/archive/sample.ts';

const SCHEMAS = { ...MANIFEST_SCHEMAS, StatusDocument: StatusDocumentSchema };
const STATUS = {
  ...{ format: 1, sequence: 1, publishedAtMs: 1, identity: null, commit: null, stacks: ['web'], archives: [] },
  ...{ requests: [], receipts: [], omitted: { archives: 0, requests: 0, receipts: 0 }, problems: [] },
};

const importPlugin = (name: string) => import(new URL(`../../scripts/build/${name}.mjs`, import.meta.url).href);

describe('precompiled validators', () => {
  let sources: ReadonlyMap<string, string>;
  beforeAll(async () => {
    sources = await (await importPlugin('precompile-validators')).generateValidators();
  }, 120_000);

  function loadValidator(kind: string): (value: unknown) => boolean {
    const module = { exports: (_value: unknown) => false };
    runInThisContext(`(module, require) => { ${sources.get(kind)} }`)(module, createRequire(import.meta.url));
    return module.exports;
  }

  it('accept a valid document and reject an error deep inside it', () => {
    const validate = loadValidator('Controller');
    const withSource = (source: object) => ({ apiVersion: API_VERSION, kind: 'Controller', sources: [source] });
    expect(validate(withSource({ url: '/srv/fleet', ref: 'main' }))).toBe(true);
    expect(validate(withSource({ url: '/srv/fleet', branch: 'main' }))).toBe(false);
    expect(validate(withSource({ url: 5 }))).toBe(false);
  });

  it.each([
    ['Manifest', sampleManifest()],
    ['GroupManifest', sampleGroup([{ stack: 'web', archive: 'a'.repeat(64) }])],
    ['StatusDocument', STATUS],
  ] as const)('agree with the validator of the sources on %s', (name, sample) => {
    const changed = [...Object.keys(sample), 'unknown'].flatMap((key) =>
      [undefined, null, -1, '', [{}], {}].map((value) => JSON.parse(JSON.stringify({ ...sample, [key]: value }))),
    );
    const [validate, expected] = [loadValidator(name), compileValidator(SCHEMAS[name])];
    expect(validate(sample)).toBe(true);
    expect(changed.filter((manifest) => validate(manifest) !== expected(manifest))).toEqual([]);
  });

  it.each(Object.keys(KINDS) as Kind[])('agree with the validator of the sources on %s', (kind) => {
    const values = [null, true, -1, 3, '', '10s', 'web', '\u{1f40b}', [], ['web', 'web'], [{}], {}, { web: {} }];
    const header = { apiVersion: API_VERSION, kind };
    const documents = [...Object.keys(KINDS[kind].properties), 'unknown'].flatMap((key) =>
      values.map((value) => ({ ...header, [key]: value })),
    );
    const expected = compileValidator(getJsonSchema(kind), { allErrors: true, allowUnionTypes: true });
    const validate = loadValidator(kind);
    expect(documents.filter((document) => validate(document) !== expected(document))).toEqual([]);
  });
});

it("rewrites every form of import of Node's modules, and no other import", async () => {
  const { requireBuiltins } = await importPlugin('require-builtins');
  const { code } = requireBuiltins.renderChunk(
    [
      'import path, { basename as name$1, sep } from "node:path";',
      'import * as os from "node:os";',
      'import { join } from "node:path/posix";',
      'import "node:fs";',
      'return [path.dirname("/a/b"), name$1("/a/b"), sep, os.EOL, join("a", "b")];',
    ].join('\n'),
  );
  expect(runInThisContext(`() => { ${code} }`)()).toEqual(['/a', 'b', '/', '\n', 'a/b']);
  const library = 'import { Cron } from "croner";';
  expect(requireBuiltins.renderChunk(library).code).toBe(library);
});
