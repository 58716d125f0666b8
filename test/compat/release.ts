// Access to what release 0.1.0 stored and printed. See fixtures/release-0.1.0/README.md.
import { execFile, execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { PROGRAM } from '../program.ts';

export const RELEASE = resolve(import.meta.dirname, '../../fixtures/release-0.1.0');

export const readGolden = (name: string) => JSON.parse(readFileSync(join(RELEASE, 'goldens', `${name}.json`), 'utf8'));

/** Returns a new folder that holds the release's windlass.yaml, repository and state directory. */
export function unpackRelease(): string {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-release-'));
  execFileSync('tar', ['--no-same-owner', '-xzf', join(RELEASE, 'state.tar.gz'), '-C', folder]);
  execFileSync('git', ['clone', '-q', '-b', 'main', join(RELEASE, 'fleet.bundle'), join(folder, 'fleet')]);
  cpSync(join(RELEASE, 'windlass.yaml'), join(folder, 'windlass.yaml'));
  return folder;
}

/** Runs the current program with its clock set back to the recording, because requests expire. */
export async function runCurrent(folder: string, args: readonly string[]): Promise<string> {
  const offsetMs = readGolden('plan').atMs - Date.now();
  const clock = `data:text/javascript,const now = Date.now; Date.now = () => now() + ${offsetMs};`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--import', clock, PROGRAM, ...args], {
    cwd: folder,
  });
  return stdout.trim();
}
