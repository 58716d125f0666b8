// Reads a token or webhook secret. A file is read for each use, so that a rotation needs no restart.
import { readFileSync, statSync } from 'node:fs';
import type { Log } from '../core/status/log-entry.ts';
import type { SecretSource } from './settings.ts';

const MAX_FILE_BYTES = 16 * 1024;
const MIN_LENGTH = 8;
const RECOMMENDED_LENGTH = 16;
const GENERATE = 'generate one with `openssl rand -hex 32`';

export interface SecretReporting {
  readonly log: Log;
  /** Registers a value for redaction. */
  readonly hide: (value: string) => void;
}

/**
 * Returns a function that lists the valid values, one for each line. A problem is logged once and disables the value:
 * it must not stop the controller, and deleting a file must revoke its token.
 */
export function createSecretReader(
  source: SecretSource,
  kind: 'token' | 'secret',
  { log, hide }: SecretReporting,
): () => readonly string[] {
  const subject = 'file' in source ? `${source.setting} ${source.file}` : source.setting;
  const refuse = (problem: string): void => log({ level: 'error', message: `${subject} is not used: ${problem}` });
  const parse = (text: string): readonly string[] => {
    const lines = text.split('\n').flatMap((line) => line.trim() || []);
    if (lines.length === 0) refuse(`it is empty; ${GENERATE}`);
    return lines.filter((value) => {
      if (value.length < MIN_LENGTH) {
        refuse(`the ${kind} has fewer than ${MIN_LENGTH} characters; ${GENERATE}`);
        return false;
      }
      hide(value);
      if (kind === 'token' && !/^[!-~]+$/.test(value)) {
        refuse(`a token may contain only ASCII characters without spaces; ${GENERATE}`);
        return false;
      }
      if (value.length < RECOMMENDED_LENGTH)
        log({ level: 'warning', message: `${subject}: the ${kind} is short enough to guess; ${GENERATE}` });
      return true;
    });
  };
  let last: { readonly text?: string; readonly problem?: string } = {};
  let values: readonly string[] = [];
  const read = (): readonly string[] => {
    const current = 'file' in source ? readSmallFile(source.file) : { text: source.value };
    if (current.text === last.text && current.problem === last.problem) return values;
    last = current;
    if (current.problem !== undefined) refuse(current.problem);
    values = current.text === undefined ? [] : parse(current.text);
    return values;
  };
  // Report problems and register the values at startup.
  read();
  return read;
}

function readSmallFile(file: string): { readonly text?: string; readonly problem?: string } {
  try {
    const stats = statSync(file);
    // Opening a named pipe would block the controller.
    if (!stats.isFile()) return { problem: 'it is not a regular file' };
    if (stats.size > MAX_FILE_BYTES) return { problem: `it is larger than ${MAX_FILE_BYTES / 1024} KiB` };
    return { text: readFileSync(file, 'utf8') };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return { problem: code === 'ENOENT' ? `it does not exist; ${GENERATE}` : `cannot read it (${code})` };
  }
}
