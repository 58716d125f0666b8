// Opens the operator's checkout for `windlass init`: git lists the files, and their text comes from the disk.

import { isUtf8 } from 'node:buffer';
import { lstatSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { computeBlobOid } from '../../../core/blob-oid.ts';
import type { Checkout } from '../../../core/init/checkout.ts';
import { MAX_TEXT_BYTES } from '../../../core/spec/yaml.ts';
import { isAbsent } from '../../files/errno.ts';
import { run } from '../../process/run.ts';
import { actAsOwner } from './owner.ts';
import { openCloneGit } from './run-git.ts';

export async function openCheckout(folder: string): Promise<Checkout> {
  const git = openCloneGit(await actAsOwner({ folder: resolve(folder), run, env: process.env }));
  const listFiles = async (...args: string[]): Promise<string[]> => {
    const { stdout } = await git.readBytes(['ls-files', '-z', ...args]);
    return Buffer.from(stdout).toString().split('\0').slice(0, -1);
  };
  const [staged, untracked, prefix, originUrl] = await Promise.all([
    listFiles('--stage'),
    listFiles('--others', '--exclude-standard', '--', '*.yaml', '*.yml'),
    git.find(['rev-parse', '--show-prefix']),
    git.find(['config', '--get', 'remote.origin.url']),
  ]);
  const getPath = (entry: string): string => entry.slice(entry.indexOf('\t') + 1);
  const oids = new Map(staged.map((entry) => [getPath(entry), entry.split(' ')[1]]));
  const submodules = staged.filter((entry) => entry.startsWith('160000 ')).map(getPath);
  const all = submodules.length === 0 ? [] : await listFiles('--recurse-submodules');
  return {
    folderName: basename(resolve(folder)),
    originUrl,
    prefix: prefix ?? '',
    tracked: new Set(oids.keys()),
    submodules,
    submoduleFiles: all.filter((path) => !oids.has(path)),
    links: staged.filter((entry) => entry.startsWith('120000 ')).map(getPath),
    untracked,
    // The file is hashed here, because asking git would run the repository's filters.
    isEdited(this: Checkout, path) {
      const oid = oids.get(path);
      if (oid === undefined || this.links.includes(path) || typeof this.read(path) !== 'string') return false;
      const actual = computeBlobOid(readFileSync(join(folder, path)));
      return actual.length === oid.length && actual !== oid;
    },
    isRoot(path) {
      try {
        return realpathSync(path) === realpathSync(folder);
      } catch {
        return false;
      }
    },
    exists(path) {
      try {
        lstatSync(join(folder, path));
        return true;
      } catch (error) {
        // A path inside a folder that a container owns cannot be examined, which does not make it absent.
        return !isAbsent(error);
      }
    },
    read(path, isStrict) {
      try {
        const stats = statSync(join(folder, path));
        if (!stats.isFile()) return { refused: 'not-a-file' };
        if (stats.size > MAX_TEXT_BYTES) return { refused: 'too-large' };
        const bytes = readFileSync(join(folder, path));
        return isStrict && !isUtf8(bytes) ? { refused: 'not-utf8' } : new TextDecoder().decode(bytes);
      } catch (error) {
        return { refused: isAbsent(error) ? 'missing' : 'unreadable' };
      }
    },
  };
}
