// Holds every scan that applies `backup.exclude` to what the real tar leaves out.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { hasMatchingData, pruneMatches } from '../../../src/adapters/payload/matching-paths.ts';
import { scanTree, toHostPath } from '../../../src/adapters/payload/staging/scan-tree.ts';
import { buildTarCreateArguments } from '../../../src/adapters/payload/tar-command.ts';
import { toResticExcludes } from '../../../src/adapters/restic/node/restic-excludes.ts';
import { toByteString } from '../../../src/core/archive/archive-tree.ts';
import { compileExcludeGlobs } from '../../../src/core/archive/exclude-glob.ts';
import { normalizeEntryName, TarListing } from '../../../src/core/archive/tar-listing.ts';
import { EXCLUDE_CASES, listKept, ODD_FILES, ODD_FOLDERS } from './exclude-cases.ts';

const root = mkdtempSync(join(tmpdir(), 'wlt-[globs]-'));
for (const name of ODD_FOLDERS) mkdirSync(join(root, name));
for (const name of ODD_FILES) writeFileSync(toHostPath(root, `./${name}`), 'text');
afterAll(() => rmSync(root, { recursive: true }));

const run = (program: string, args: readonly string[]): Buffer =>
  execFileSync(program, args, { cwd: root, env: { PATH: process.env['PATH'], LC_ALL: 'C' } });

it.each(EXCLUDE_CASES)('leaves out the same paths everywhere for %j', async (glob, excluded) => {
  const kept = listKept(excluded);

  const inTar: string[] = [];
  new TarListing({ onEntry: ({ path }) => void inTar.push(toByteString(normalizeEntryName(path))) }).write(
    run('tar', buildTarCreateArguments(root, [glob])),
  );
  expect(inTar.slice(1).sort()).toEqual(kept);

  const found = run('find', [root, ...pruneMatches(root, [glob]), '-printf', '%P\\0']).toString('latin1');
  expect(found.split('\0').filter(Boolean).sort()).toEqual(kept);

  const { entries } = await scanTree(root, [glob], new AbortController().signal);
  expect([...entries.keys()].slice(1).map(normalizeEntryName).sort()).toEqual(kept);

  expect(listKept([]).filter(compileExcludeGlobs([glob]))).toEqual(excluded.toSorted());

  const pair = { target: root, run: async ([program, ...args]: readonly string[]) => run(program!, args).toString() };
  expect(await hasMatchingData(pair, glob)).toBe(excluded.length > 0);
});

it('matches a glob with many stars without backtracking for long', () => {
  expect(compileExcludeGlobs([`${'*a'.repeat(100)}b`])('a'.repeat(255))).toBe(false);
});

it.each(['l[ä]t', '?*?', '?'.repeat(32)])('does not give %j to restic, which cannot match the same bytes', (glob) => {
  expect(toResticExcludes([glob])).toBeNull();
});
