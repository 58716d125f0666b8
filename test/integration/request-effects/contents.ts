// Reads every volume and database of the table's stacks without Windlass, and judges the changes by a request's review.
import { globSync, readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'vitest';
import type { RequestAccount } from '../../../src/core/request/account.ts';
import { docker } from '../../e2e/fleet.ts';
import { DATABASE, PREFIX } from './stacks.ts';

/** The files of each volume, by the volume's name. A dump stands for the files of the database server. */
export type Contents = Record<string, Record<string, string>>;

export const ROWS = `${DATABASE}_data`;

export const sql = (statement: string): string =>
  docker('exec', `${DATABASE}-postgres-1`, 'psql', '-qtAX', '-U', 'app', '-c', statement);

function readFiles(folder: string): Record<string, string> {
  const files = globSync(['**', '**/.*'], { cwd: folder, withFileTypes: true }).filter((entry) => entry.isFile());
  const paths = files.map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(paths.map((path) => [relative(folder, path), readFileSync(path, 'utf8')]));
}

function dumpDatabases(): Record<string, string> {
  const dump = docker('exec', `${DATABASE}-postgres-1`, 'pg_dumpall', '-U', 'app', '--no-role-passwords');
  // Each dump has a new random key in these lines.
  return { dump: dump.replace(/^\\(un)?restrict .*$/gm, '') };
}

export function readContents(): Contents {
  const listing = docker('volume', 'ls', '--filter', `name=^${PREFIX}-`, '--format', '{{.Name}} {{.Mountpoint}}');
  const volumes = listing.split('\n').map((line) => line.split(' '));
  // A restore keeps the replaced data, or what it has taken back, in volumes of its own, which no service mounts.
  const live = volumes.filter(([name]) => !/_(before|undone)_g\d+$/.test(name));
  return Object.fromEntries(live.map(([name, folder]) => [name, name === ROWS ? dumpDatabases() : readFiles(folder)]));
}

export const listChanged = (before: Contents, after: Contents): string[] =>
  Object.keys({ ...before, ...after }).filter((name) => !isDeepStrictEqual(before[name], after[name]));

/** Returns the name under which the account announces a change of the volume. */
function findAnnouncement({ stacks }: RequestAccount, volume: string): string | undefined {
  const [owner, key] = volume.split('_');
  for (const { stack, isNew, replaced, writable, providers } of stacks) {
    if (stack === owner && isNew) return stack;
    if (replaced.some(({ name }) => name === volume)) return key;
    if (stack === owner && (writable.includes(key) || writable.includes(volume))) return key;
    if (providers.some(({ provider }) => provider === owner)) return owner;
  }
}

export function expectAnnounced(changed: readonly string[], account: RequestAccount): void {
  const text = account.lines.join('\n');
  for (const volume of changed) {
    const name = findAnnouncement(account, volume);
    expect(name, `${volume} has changed, and the review was:\n${text}`).toBeDefined();
    expect(text).toContain(name);
    expect(/Stays as it is.*/.exec(text)?.[0] ?? '').not.toContain(name);
  }
}
