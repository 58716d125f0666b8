// Writes the files of `windlass setup`. The settings come last, so they never name a file that is missing.
import { chmodSync, chownSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { getErrnoCode } from '../../adapters/files/errno.ts';
import { replacePrivateFile } from '../../adapters/files/private-file.ts';
import { Fault } from '../../core/fault.ts';
import type { Variables } from '../../core/self-backup/contents.ts';
import { formatEnvironment } from '../../core/self-backup/variables.ts';
import type { Draft } from '../../core/setup/draft.ts';
import { getEnvironmentFile } from '../new-host/place-backup.ts';

const createFaultFor = (path: string) => (reason: string, cause?: unknown) =>
  new Fault('SETUP_FAILED', `${path} ${reason}`, { cause });

export function readIfExists(path: string): string | null {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return null;
    throw createFaultFor(path)(`cannot be read: ${getErrnoCode(error)}`, error);
  }
}

/**
 * Replaces a file's content. A symbolic link to the file stays, as do the file's owner and, by default, its mode. A new
 * file is private by default.
 */
export function replaceFile(path: string, text: string, mode?: number): void {
  const before = statSync(path, { throwIfNoEntry: false });
  const target = before ? realpathSync(path) : path;
  replacePrivateFile(target, text, createFaultFor(path));
  if (before && process.getuid?.() === 0) chownSync(target, before.uid, before.gid);
  chmodSync(target, mode ?? before?.mode ?? 0o600);
}

/** Keeps a replaced credential in a file that ends in `.old`, because it may exist nowhere else. */
function writeCredential(path: string, content: string): void {
  const before = readIfExists(path);
  if (before?.trim() === content.trim()) return;
  if (before !== null) replacePrivateFile(`${path}.old`, before, createFaultFor(path));
  replacePrivateFile(path, content, createFaultFor(path));
}

/** `expected` is the text of the settings from which the draft was made, or null if there were none. */
export function writeDraft(draft: Draft, expected: string | null, variables: Variables): void {
  if (readIfExists(draft.path) !== expected) throw createFaultFor(draft.path)('has changed in the meantime');
  for (const [path, content] of draft.files) writeCredential(path, content);
  const [environment, lines] = [getEnvironmentFile(draft.path), formatEnvironment(variables)];
  if (lines !== '') replaceFile(environment, `${readIfExists(environment) ?? ''}\n${lines}`.trimStart(), 0o600);
  if (draft.text !== expected) replaceFile(draft.path, draft.text);
}
