// Generates the published JSON Schemas from core/spec. With --check it only lists outdated files, and exits 1 if any.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getJsonSchema, getSchemaFileName, KINDS, type Kind } from '../../src/core/spec/kinds/registry.ts';

const folder = join(import.meta.dirname, '../../schemas');
const isCheck = process.argv.includes('--check');
const wanted = new Map(
  (Object.keys(KINDS) as Kind[]).map((kind) => [
    getSchemaFileName(kind),
    `${JSON.stringify(getJsonSchema(kind), null, 2)}\n`,
  ]),
);

mkdirSync(folder, { recursive: true });
const present = readdirSync(folder).filter((name) => name.endsWith('.json'));
const readSchema = (name: string) => (present.includes(name) ? readFileSync(join(folder, name), 'utf8') : null);
const outdated = [...wanted].filter(([name, text]) => readSchema(name) !== text).map(([name]) => name);
const extra = present.filter((name) => !wanted.has(name));

if (isCheck) {
  for (const name of outdated) console.error(`schemas/${name} differs from src/core/spec: run \`npm run schemas\``);
  for (const name of extra) console.error(`schemas/${name} belongs to no kind: run \`npm run schemas\``);
  process.exitCode = outdated.length + extra.length > 0 ? 1 : 0;
} else {
  for (const name of outdated) writeFileSync(join(folder, name), wanted.get(name) ?? '');
  for (const name of extra) rmSync(join(folder, name));
  console.error(`schemas: ${outdated.length} written, ${wanted.size - outdated.length} unchanged`);
}
