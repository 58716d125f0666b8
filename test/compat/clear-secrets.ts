// Unpacks the state in which 2d889ea9 stored secrets in clear, as scripts/pin-clear-secrets.ts recorded it.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { onTestFinished } from 'vitest';
import { runAsInShell } from '../e2e/in-process.ts';

const RECORDING = resolve(import.meta.dirname, '../../fixtures/clear-secrets/2d889ea9.tar.gz');
export const RECORDED_FOLDER = '/tmp/windlass-pin-secrets';

export function unpackClearSecrets(folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlt-clear-')))) {
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  execFileSync('tar', ['--no-same-owner', '-xzf', RECORDING, '-C', folder]);
  const state = join(folder, 'state');
  const settings = join(folder, 'windlass.yaml');
  writeFileSync(settings, readFileSync(settings, 'utf8').replaceAll(RECORDED_FOLDER, folder));
  return {
    state,
    run: (...args: string[]) => runAsInShell([...args, '--config', settings], folder),
    /** Reads the files of the state directory, by their path in it. */
    readFiles: (below = ''): Map<string, string> =>
      new Map(
        readdirSync(join(state, below), { recursive: true, withFileTypes: true })
          .filter((entry) => entry.isFile())
          .map(({ parentPath, name }) => join(parentPath, name))
          .map((path) => [path.slice(state.length + 1), readFileSync(path, 'latin1')]),
      ),
    open: (name = 'windlass.db') => new DatabaseSync(join(state, name)),
  };
}

export const readDocument = (database: DatabaseSync, table: string) =>
  JSON.parse(String(database.prepare(`SELECT body FROM ${table}`).get()?.['body']));
