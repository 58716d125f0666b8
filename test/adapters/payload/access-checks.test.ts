// Tests the permission checks that come before a backup or restore.

import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { findUnreadableInHelper, findUnwritablePath } from '../../../src/adapters/payload/access-checks.ts';
import type { DataHost } from '../../../src/adapters/payload/data-host.ts';
import type { FolderPair } from '../../../src/adapters/payload/matching-paths.ts';

let root: string;
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'wlt-access-'));
  chmodSync(root, 0o755);
  mkdirSync(join(root, 'db'));
  writeFileSync(join(root, 'db/table'), 'rows', { mode: 0 });
});
afterEach(() => rmSync(root, { recursive: true }));

it('names a file that this user may not read, unless it is excluded', () => {
  // Root may read everything, so the check runs in a process that gives that up.
  const script = `const { findUnreadableEntry } = await import(process.argv[1]);
    if (process.getuid() === 0) process.setuid(65534);
    const find = (exclude) => findUnreadableEntry(process.argv[2], { exclude });
    console.log(JSON.stringify([await find([]), await find(['db/t*'])]));`;
  const module = join(import.meta.dirname, '../../../src/adapters/payload/access-checks.ts');
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script, module, root], {
    encoding: 'utf8',
  });
  expect(JSON.parse(output)).toEqual([expect.stringContaining('db/table'), null]);
}, 120_000);

it("does the same with a helper's programs", async () => {
  const options = { cwd: root, encoding: 'utf8', ...(process.getuid?.() === 0 && { uid: 65534 }) } as const;
  const pair: FolderPair = { target: '', run: async ([program, ...args]) => execFileSync(program, args, options) };
  expect(await findUnreadableInHelper(pair, '.', [])).toContain('./db/table');
  expect(await findUnreadableInHelper(pair, '.', ['db/t*'])).toBeNull();
  chmodSync(join(root, 'db'), 0);
  const closed = await findUnreadableInHelper(pair, '.', []).finally(() => chmodSync(join(root, 'db'), 0o755));
  expect(closed).toContain('./db');
});

it.each([
  ['folder', '/srv/data', 'read-only', true, false],
  ['folder', '/srv/data', 'denied', false, false],
  ['folder', '/srv/data', 'denied', true, true],
  ['folder', '/srv/data/new', 'denied', true, false],
  ['file', '/srv/data/file', 'denied', true, false],
  ['file', '/srv/data/file', null, false, true],
] as const)(
  'decides on the %s %s in a folder that is %s (helper: %s)',
  async (kind, path, refusal, hasHelper, isAllowed) => {
    const host = {
      inspect: async (asked: string) => (asked === '/srv/data' ? {} : null),
      findWriteRefusal: async (asked: string) => (asked === '/srv/data' ? refusal : null),
    } as unknown as DataHost;
    expect((await findUnwritablePath(host, { kind, path, within: '/srv' }, hasHelper)) === null).toBe(isAllowed);
  },
);
