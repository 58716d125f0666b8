// Reads restic's output and interprets its exit codes and error messages.
import type { Readable } from 'node:stream';
import { Fault } from '../../core/fault.ts';
import { parseJson } from '../../core/json.ts';
import { ProcessError } from '../process/run.ts';

export const EXIT_NO_REPOSITORY = 10;
export const EXIT_LOCKED = 11;
export const EXIT_WRONG_PASSWORD = 12;
export const NO_SPACE_PATTERN = /no space left on device|disk quota exceeded/i;
/**
 * Matches restic's messages for a backend that it could not reach, or lost. Such a message may also match
 * DAMAGED_PATTERN.
 */
const OUTAGE_PATTERN =
  /unable to open (?:repository|config file)|unable to start the sftp session|ssh command exited|connection (?:refused|reset|lost|timed out|closed)|no route to host|network is unreachable|no such host|i\/o timeout|broken pipe/i;
/** Matches restic's messages for corrupted or lost data. */
export const DAMAGED_PATTERN =
  /ciphertext verification failed|wrong hash|hash mismatch|invalid data returned|not found in (?:repository|index)|does not match|unexpected EOF|is (?:truncated|damaged)|file does not exist|no such file or directory|invalid encrypted data|data seems to be missing|missing from the repository/i;

export function classifyFailure(stderr: string): Fault['code'] {
  if (NO_SPACE_PATTERN.test(stderr)) return 'ARCHIVE_NO_SPACE';
  if (!DAMAGED_PATTERN.test(stderr)) return 'ARCHIVE_FAILED';
  return OUTAGE_PATTERN.test(stderr) ? 'ARCHIVE_UNREACHABLE' : 'ARCHIVE_DAMAGED';
}

export const getField = (value: unknown, name: string): unknown =>
  typeof value === 'object' && value !== null ? (value as Record<string, unknown>)[name] : undefined;

export const extractLastErrors = (stderr: string): string[] =>
  stderr
    .split('\n')
    .map(extractMessage)
    .filter((line) => line !== '')
    .slice(-3)
    .map((line) => line.slice(0, 300));

/** Extracts the message from a line of stderr, which is JSON when restic runs with `--json`. */
function extractMessage(line: string): string {
  if (!line.startsWith('{')) return line.trim();
  const value = parseJson(line);
  const message = getField(getField(value, 'error'), 'message') ?? getField(value, 'message');
  return typeof message === 'string' ? message.trim() : line;
}

export const resticCancelledFault = (signal: AbortSignal): Fault =>
  new Fault('CANCELLED', 'the restic command was cancelled', { cause: signal.reason });

export function mapProcessError(error: unknown): unknown {
  if (!(error instanceof ProcessError)) return error;
  if (error.kind === 'missing' || error.kind === 'refused')
    return new Fault('RESTIC_UNFIT', `cannot start restic: ${error.message}`, { cause: error });
  if (error.kind === 'cancelled') return new Fault('CANCELLED', 'the restic command was cancelled', { cause: error });
  const errorLines = extractLastErrors(error.stderr);
  return new Fault('ARCHIVE_FAILED', [error.message, ...errorLines].join('; '), { cause: error });
}

/** Reads stdout to its end and discards everything beyond `maxBytes`. Truncated output later fails to parse. */
export async function readOutput(stdout: Readable, maxBytes: number): Promise<string> {
  const chunks: Buffer[] = [];
  let sizeBytes = 0;
  try {
    for await (const chunk of stdout as AsyncIterable<Buffer>) {
      sizeBytes += chunk.length;
      if (sizeBytes <= maxBytes) chunks.push(chunk);
    }
  } catch {
    // The caller reports the failure from restic's exit code.
  }
  return Buffer.concat(chunks).toString('utf8');
}
