// Reads a token or webhook secret. A file is read again for each request, so that a rotation needs no restart.

import { shareNext } from '../core/async/concurrency.ts';
import { getErrorMessage } from '../core/fault.ts';
import type { Log } from '../core/status/log-entry.ts';
import type { SecretSource } from './settings.ts';

const MAX_FILE_BYTES = 16 * 1024;
const MIN_LENGTH = 8;
const RECOMMENDED_LENGTH = 16;
const GENERATE = 'generate one with `openssl rand -hex 32`';

export interface SecretPorts {
  readonly log: Log;
  /** Registers a value for redaction. */
  readonly hide: (value: string) => void;
  /** Reads a regular file within a time limit. `createError` gets the reason as the end of a sentence about the file. */
  readonly readFile: (
    path: string,
    maxBytes: number,
    createError: (reason: string, code?: string) => Error,
  ) => Promise<string>;
}

export interface SecretReader {
  /** The valid values as of the last refresh, one for each line. */
  list(): readonly string[];
  /** Never rejects. */
  refresh(): Promise<void>;
}

/**
 * Reads the values of one token or webhook secret. An unreadable or invalid value is logged once and disabled: it must
 * not stop the controller, and deleting a file must revoke its token.
 */
export function createSecretReader(
  source: SecretSource,
  kind: 'token' | 'secret',
  { log, hide, readFile }: SecretPorts,
): SecretReader {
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
  let last: Content = {};
  let values: readonly string[] = [];
  const read = async (): Promise<void> => {
    const current = 'file' in source ? await readContent(source.file, readFile) : { text: source.value };
    if (current.text === last.text && current.problem === last.problem) return;
    last = current;
    if (current.problem !== undefined) refuse(current.problem);
    values = current.text === undefined ? [] : parse(current.text);
  };
  return { list: () => values, refresh: shareNext(read) };
}

interface Content {
  readonly text?: string;
  readonly problem?: string;
}

async function readContent(file: string, readFile: SecretPorts['readFile']): Promise<Content> {
  const createError = (reason: string, code?: string): Error =>
    new Error(code === 'ENOENT' ? `it does not exist; ${GENERATE}` : `it ${reason}`);
  try {
    return { text: await readFile(file, MAX_FILE_BYTES, createError) };
  } catch (error) {
    return { problem: getErrorMessage(error) };
  }
}
