// Checks that a chunk behaves the same after the build has moved it into a script, whatever state its cache is in.
import { spawnSync } from 'node:child_process';
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, it } from 'vitest';

const { moveChunksToScripts } = await import(new URL('../../scripts/build/chunk-scripts.mjs', import.meta.url).href);

const LARGE_BYTES = 2_000;
const OUTPUT = 'first 3 large.mjs lazy import("text") strict 1\n';
const LARGE = `
import { one as base, one } from "./small.mjs";
import path from "node:path";
var word = "first";
function add(word) { word += base; return word; }
async function describe() {
  const { lazy } = await import("./lazy.mjs");
  return [word, add(2), path.basename(import.meta.url), lazy, 'import("text")', this ? "sloppy" : "strict"].join(" ");
}
export { describe as d, word as w, one as o };
`;

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'wlt-code-cache-'));
  return () => rmSync(folder, { recursive: true });
});

async function build(changes: { large?: string; small?: string } = {}) {
  const files = {
    'main.mjs': `import { d, o } from './large.mjs'; console.log(await d(), o); process.exitCode = process.argv[3];`,
    'large.mjs': (changes.large ?? LARGE).padEnd(LARGE_BYTES),
    'small.mjs': changes.small ?? 'var one = 1; export { one };',
    'lazy.mjs': 'export const lazy = "lazy";',
    'code-cache.mjs': `export * from '${new URL('../../src/code-cache.ts', import.meta.url)}';`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  await moveChunksToScripts(folder, LARGE_BYTES);
}

function run(command: string, exitCode = 0, env: object = { NODE_COMPILE_CACHE: join(folder, 'cache') }) {
  const args = [join(folder, 'main.mjs'), command, String(exitCode)];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { env: { ...env }, encoding: 'utf8' });
  expect({ status, stderr }).toEqual({ status: exitCode, stderr: '' });
  return stdout;
}

const listCacheFiles = () => globSync(join(folder, 'cache/*/large.cjs.*'));
function statCache() {
  const { ino, size, mtimeMs } = statSync(listCacheFiles()[0]!);
  return { ino, size, mtimeMs };
}

it('caches the called functions once, after the first plan that succeeds', async () => {
  await build();
  expect(run('status')).toBe(OUTPUT);
  const initial = statCache();
  expect([run('status'), run('plan', 1)]).toEqual([OUTPUT, OUTPUT]);
  expect(statCache()).toEqual(initial);

  expect(run('plan')).toBe(OUTPUT);
  const trained = statCache();
  expect(trained.size).toBeGreaterThan(initial.size);
  expect([run('plan'), run('status')]).toEqual([OUTPUT, OUTPUT]);
  expect(statCache()).toEqual(trained);
  expect(listCacheFiles()).toHaveLength(1);
});

it('gives a backup its own cache, and leaves that of a plan alone', async () => {
  await build();
  run('plan');
  const [ofPlan] = listCacheFiles() as [string];
  const { mtimeMs } = statSync(ofPlan);
  expect([run('backup'), run('backup')]).toEqual([OUTPUT, OUTPUT]);
  expect(listCacheFiles()).toHaveLength(2);
  expect(statSync(ofPlan).mtimeMs).toBe(mtimeMs);
});

it('runs the new code after an edit that keeps the length of the script', async () => {
  await build();
  run('plan');
  await build({ large: LARGE.replace('first', 'later') });
  expect(run('plan')).toBe(OUTPUT.replace('first', 'later'));
});

it.each([
  ['empty', () => ''],
  ['cut off', (text: string) => text.slice(0, -100)],
  ['changed', (text: string) => text.slice(0, -100) + 'x'.repeat(100)],
])('replaces a cache file that is %s', async (_name, damage) => {
  await build();
  run('plan');
  const [file] = listCacheFiles() as [string];
  writeFileSync(file, damage(readFileSync(file, 'latin1')), 'latin1');
  const damaged = statCache();
  expect(run('status')).toBe(OUTPUT);
  expect(statCache()).not.toEqual(damaged);
});

it('runs without a cache, and leaves nothing behind if it cannot write one', async () => {
  await build();
  expect(run('plan', 0, {})).toBe(OUTPUT);
  run('status');
  const [file] = listCacheFiles() as [string];
  rmSync(file);
  mkdirSync(file);
  expect(run('plan')).toBe(OUTPUT);
  expect(listCacheFiles()).toEqual([file]);
});

it.each([
  ['large.mjs assigns to the export word', { large: `${LARGE} function reset() { [{ word }] = [{}]; }` }],
  ['small.mjs assigns to the export one', { small: 'var one = 1; const count = () => one++; export { one, count };' }],
  ['large.mjs > small.mjs > large.mjs', { small: 'import "./large.mjs"; var one = 1; export { one };' }],
  ['await', { large: `${LARGE} await describe();` }],
  ['export', { large: `${LARGE} export const more = 1;` }],
])('fails the build if a script would differ from its module: %s', async (message, changes) => {
  await expect(build(changes)).rejects.toThrow(message);
});
