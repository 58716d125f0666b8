// Checks that the projects of the life test use each key of the Compose specification that is not left out on purpose.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { LEFT_OUT_KEYS } from './left-out-keys.ts';
import type { Site } from './project.ts';
import { BATCHES, PROJECTS } from './projects/all.ts';
import { SCHEMA_KEYS } from './schema-keys.ts';

const SITE: Site = { name: 'shop', subnet: '10.0.0', port: 8080, hostFolder: '/srv/shop', disk: '/dev/sda' };

const documents = PROJECTS.flatMap((project) =>
  ([1, 2, 3] as const).flatMap((version) => Object.values(project.files(SITE, version))),
);
const leftOut = Object.values(LEFT_OUT_KEYS).flat();

function hasKey(value: unknown, path: readonly string[]): boolean {
  if (path.length === 0) return value !== undefined;
  if (Array.isArray(value)) return value.some((item) => hasKey(item, path));
  if (typeof value !== 'object' || value === null) return false;
  return Object.entries(value).some(([key, child]) => [key, '*'].includes(path[0]!) && hasKey(child, path.slice(1)));
}

const isUsed = (key: string): boolean => hasKey(documents, key.split('.'));
const isLeftOut = (key: string): boolean => leftOut.some((other) => `${key}.`.startsWith(`${other}.`));

it('has each key of the schema in a project or in the list of those that are left out', () => {
  expect(SCHEMA_KEYS.filter((key) => !isUsed(key) && !isLeftOut(key))).toEqual([]);
});

it('leaves out only keys that the schema has and no project uses', () => {
  expect(leftOut.filter((key) => !SCHEMA_KEYS.includes(key) || isUsed(key))).toEqual([]);
});

it('has at least 40 projects that run on both pairs, each with its own name', () => {
  expect(PROJECTS.filter(({ needsNewest }) => !needsNewest).length).toBeGreaterThanOrEqual(40);
  expect(new Set(PROJECTS.map(({ name }) => name)).size).toBe(PROJECTS.length);
});

it('has a file in the release suite for each batch and pair', () => {
  const files = Object.keys(BATCHES).flatMap((name) => [`life-classic-${name}.test.ts`, `life-newest-${name}.test.ts`]);
  expect(files.filter((file) => !existsSync(join(import.meta.dirname, '../release', file)))).toEqual([]);
});
