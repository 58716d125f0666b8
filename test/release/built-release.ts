// Runs `npm run release` in a copy of the sources that is like a fresh clone.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { copySources, userEnvironment } from '../installed-package.ts';

export interface BuiltRelease {
  /** The folder with the release's files. */
  readonly folder: string;
  remove(): void;
}

export async function buildRelease(args: readonly string[], variables: object = {}): Promise<BuiltRelease> {
  const clone = mkdtempSync(join(tmpdir(), 'wlt-release-'));
  const remove = () => rmSync(clone, { recursive: true, force: true });
  try {
    copySources(clone);
    const env = { ...userEnvironment, ...variables };
    await promisify(execFile)('npm', ['run', 'release', '--', ...args], { cwd: clone, env });
    return { folder: join(clone, 'release'), remove };
  } catch (error) {
    remove();
    throw error;
  }
}
