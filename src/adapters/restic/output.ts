// Reads restic's output and interprets its exit codes and error messages.
import type { Readable } from 'node:stream';
import { Fault } from '../../core/fault.ts';
import { parseJson } from '../../core/json.ts';
import { hasWording, matchWording } from '../../core/wording.ts';
import { localDiskFullFault } from '../archive/archive-fault.ts';
import { ProcessError } from '../process/run.ts';
import { RESTIC_WORDINGS } from './restic-wordings.ts';

export const EXIT_NO_REPOSITORY = 10;
export const EXIT_LOCKED = 11;
export const EXIT_WRONG_PASSWORD = 12;

export function classifyFailure(stderr: string): Fault['code'] {
  if (!hasWording(RESTIC_WORDINGS.damaged, stderr)) return 'ARCHIVE_FAILED';
  return hasWording(RESTIC_WORDINGS.outage, stderr) ? 'ARCHIVE_UNREACHABLE' : 'ARCHIVE_DAMAGED';
}

/** Returns null unless restic has run out of space. That may be in the repository, or in a local folder of its own. */
export function findNoSpaceFault(stderr: string, cacheDirectory: string | null, message: string): Fault | null {
  const lines = stderr.split('\n').filter((line) => hasWording(RESTIC_WORDINGS.full, line));
  const folders = lines.map((line) =>
    cacheDirectory && line.includes(cacheDirectory)
      ? cacheDirectory
      : matchWording(RESTIC_WORDINGS.tempPack, line)?.[1],
  );
  if (folders.includes(undefined)) return new Fault('ARCHIVE_NO_SPACE', message);
  return folders[0] ? localDiskFullFault(folders[0], message) : null;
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
