// Runs GNU tar with options that make its output reproducible, and interprets its exit code and stderr. An unreadable
// file or an unknown warning fails the backup.

import { finished } from 'node:stream/promises';
import { trimExcludeGlob } from '../../core/archive/exclude-glob.ts';
import { Fault, type FaultData } from '../../core/fault.ts';
import { toAbortFault } from '../docker/api/client.ts';
import { type StreamedChild, waitForDrain } from '../process/run.ts';
import { streamWithStallTimeout, waitForKilledProcess, withStallTimeout } from './stall-timeout.ts';
import type { TransportReadOptions } from './transports/transport.ts';

export const TAR_ENVIRONMENT = { LC_ALL: 'C' } as const;

/** What tar says about each entry of a file system that has no extended attributes, such as many a FUSE mount. */
export const NO_ATTRIBUTES_WARNING = /^tar: .*: Warning: Cannot (?:llistxattrat|flistxattr): Operation not supported$/;

/**
 * ACLs travel as the kernel's attributes, which hold numbers. `--acls` would write and prefer the names of users and
 * groups, in spite of `--numeric-owner`, and a name may stand for someone else on another host.
 */
const ALL_ATTRIBUTES = ['--xattrs', '--xattrs-include=*'] as const;

/** With `file`, the tar holds only the directory's own entry and that file. */
export function buildTarCreateArguments(
  directory: string,
  exclude: readonly string[],
  file?: string,
  hasLargeRecords = false,
): readonly string[] {
  return [
    '--create',
    '--file=-',
    `--directory=${directory}`,
    ...(hasLargeRecords ? ['--record-size=65536'] : []),
    '--sort=name',
    '--numeric-owner',
    '--format=posix',
    // The default header name contains the process ID, and atime and ctime vary between copies of the same data.
    '--pax-option=exthdr.name=%d/PaxHeaders/%f,delete=atime,delete=ctime',
    ...ALL_ATTRIBUTES,
    '--sparse',
    '--sparse-version=0.0',
    '--anchored',
    '--wildcards',
    '--no-wildcards-match-slash',
    ...exclude.map((pattern) => `--exclude=./${trimExcludeGlob(pattern)}`),
    ...(file === undefined ? ['.'] : ['--no-recursion', '--no-unquote', '.', `./${file}`]),
  ];
}

export function buildTarExtractArguments(directory: string): readonly string[] {
  return [
    '--extract',
    '--file=-',
    `--directory=${directory}`,
    '--numeric-owner',
    '--same-owner',
    '--same-permissions',
    ...ALL_ATTRIBUTES,
    // Timestamps in the future are not an error: this host's clock may be behind.
    '--warning=no-timestamp',
    // The target may refuse an attribute or ACL. Reading it back shows which ones are missing.
    '--warning=no-xattr-write',
  ];
}

/** A tar that runs on this host or in a helper container. */
type TarProcess = Omit<StreamedChild, 'pid'>;

export interface ReadTarOptions extends Omit<TransportReadOptions, 'exclude' | 'hasLargeRecords'> {
  /** The name of the volume or folder, for messages. */
  readonly displayName: string;
  readonly stallMs: number;
}

/**
 * Streams the tar that `child` prints, and throws if it is incomplete. The child is killed on failure or if the
 * consumer stops early.
 */
export async function* readTar(child: TarProcess, options: ReadTarOptions): AsyncGenerator<Buffer> {
  let hasExited = false;
  try {
    child.stdin.end();
    const activity = `reading ${options.displayName}`;
    yield* streamWithStallTimeout(child.stdout as AsyncIterable<Buffer>, options.stallMs, activity, options.onStall);
    const { exitCode } = await withStallTimeout(child.exited, options.stallMs, activity, options.onStall);
    hasExited = true;
    if (options.signal.aborted) throw toAbortFault(options.signal);
    checkReadResult(exitCode, child.stderr(), options);
  } finally {
    if (!hasExited) await waitForKilledProcess(child.kill());
  }
}

export interface WriteTarOptions {
  readonly signal: AbortSignal;
  /** The name of the volume or folder, for messages. */
  readonly displayName: string;
  /** The target's path on the host, which the error for a full disk names. */
  readonly folder: string;
  readonly stallMs: number;
}

/**
 * How much data may wait for tar's input. The pipe holds less than one chunk, so without a queue tar and the source
 * would wait for each other in turn.
 */
const MAX_QUEUED_BYTES = 1024 * 1024;

/** Pipes an uncompressed tar into `child`. An error from the source takes precedence over the child's. */
export async function writeTar(
  child: TarProcess,
  bytes: AsyncIterable<Uint8Array>,
  options: WriteTarOptions,
): Promise<void> {
  const activity = `writing ${options.displayName}`;
  let hasExited = false;
  child.stdout.resume();
  try {
    for await (const chunk of bytes) {
      if (child.stdin.destroyed) break;
      child.stdin.write(chunk);
      if (child.stdin.writableLength >= MAX_QUEUED_BYTES)
        await withStallTimeout(waitForDrain(child.stdin, child.exited), options.stallMs, activity);
    }
    child.stdin.end();
    await withStallTimeout(
      // Ignore a broken pipe: the exit code and stderr give the real cause.
      finished(child.stdin).catch(() => {}),
      options.stallMs,
      activity,
    );
    const { exitCode } = await withStallTimeout(child.exited, options.stallMs, activity);
    hasExited = true;
    if (options.signal.aborted) throw toAbortFault(options.signal);
    const errorLines = splitLines(child.stderr());
    if (exitCode !== 0 || errorLines.length > 0) {
      const noSpaceLines = errorLines.filter((line) => isNoSpaceMessage(line));
      if (noSpaceLines.length > 0)
        throw payloadNoSpaceFault(options, summarizeErrors(noSpaceLines, exitCode), {
          exitCode,
          complaints: noSpaceLines.slice(0, 20),
        });
      throw new Fault(
        'PAYLOAD_FAILED',
        `cannot write ${options.displayName}: ${summarizeErrors(errorLines, exitCode)}`,
        {
          data: { exitCode, complaints: errorLines.slice(0, 20) },
        },
      );
    }
  } finally {
    if (!hasExited) await waitForKilledProcess(child.kill());
  }
}

/**
 * The patterns match only at the end of a line, because a file name may precede them. A short write means a full disk,
 * a quota or a file size limit.
 */
const NO_SPACE_PATTERNS = [
  /: (?:no space left on device|disk quota exceeded)(?: \(os error \d+\))?\.?$/i,
  /: Wrote only \d+ of \d+ bytes$/,
];
export const isNoSpaceMessage = (line: string): boolean =>
  NO_SPACE_PATTERNS.some((pattern) => pattern.test(line.trimEnd()));

export const payloadNoSpaceFault = (
  { displayName, folder }: Pick<WriteTarOptions, 'displayName' | 'folder'>,
  detail: string,
  data: FaultData = {},
): Fault =>
  new Fault('PAYLOAD_NO_SPACE', `cannot write ${displayName}: no space left in ${folder}: ${detail}`, { data });

const IGNORED_SOCKET = /^tar: (.*): socket ignored$/;
const CHANGED = /^tar: (.*): file changed as we read it$/;
/** What tar reports about a file that is truncated or deleted during the read. The stream stays valid. */
const SHRANK_OR_VANISHED =
  /^tar: (.*?): (?:File shrank by \d+ bytes?; padding with zeros|File removed before we read it|(?:Warning: )?Cannot \w+: No such file or directory)$/;
const SUMMARY = /^tar: Exiting with failure status due to previous errors$/;

function checkReadResult(exitCode: number, stderr: string, options: ReadTarOptions): void {
  const errorLines = splitLines(stderr).filter((line) => !SUMMARY.test(line));
  const findChangedPath = (line: string): string | undefined =>
    (CHANGED.exec(line) ?? (options.allowChanging && options.onChanged ? SHRANK_OR_VANISHED.exec(line) : null))?.[1];
  const changed = errorLines.filter((line) => findChangedPath(line) !== undefined);
  const unexpected = errorLines.filter((line) => findChangedPath(line) === undefined && !IGNORED_SOCKET.test(line));
  const data = { exitCode, complaints: errorLines.slice(0, 20) };
  const isExpected =
    exitCode === 0 ||
    (exitCode === 1 && changed.length > 0) ||
    (exitCode === 2 && changed.some((line) => !CHANGED.test(line)));
  if (!isExpected || unexpected.length > 0) {
    throw new Fault(
      'PAYLOAD_FAILED',
      `cannot read all of ${options.displayName}: ${summarizeErrors(unexpected, exitCode)}`,
      {
        data,
      },
    );
  }
  if (changed.length > 0 && !options.allowChanging) {
    throw new Fault(
      'PAYLOAD_CHANGED',
      `${options.displayName} changed while it was being read: ${summarizeErrors(changed, exitCode)}`,
      {
        data,
      },
    );
  }
  for (const line of errorLines) {
    const path = findChangedPath(line);
    if (path !== undefined) options.onChanged?.(path);
    const socket = IGNORED_SOCKET.exec(line)?.[1];
    if (socket !== undefined) options.onNotCaptured(`socket ${socket.replace(/^\.\//, '')}`);
  }
}

const splitLines = (text: string): string[] => text.split('\n').filter((line) => line.trim() !== '');

function summarizeErrors(lines: readonly string[], exitCode: number): string {
  if (lines.length === 0) return `tar exited with code ${exitCode}`;
  const more = lines.length > 3 ? ` (and ${lines.length - 3} more)` : '';
  return `${lines.slice(0, 3).join('; ')}${more}`;
}
