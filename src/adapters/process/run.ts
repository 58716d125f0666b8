// Starts all child processes: without a shell, with an explicit environment, a deadline and bounded output.
import { statSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { execa } from 'execa';
import { HeadTailBuffer, LineSplitter } from './bounded-text.ts';
import { ProcessError, type ProcessErrorKind } from './process-error.ts';
import { adoptGroup, releaseGroup, signalGroup, terminateGroup } from './process-group.ts';
import { redactor } from './redact.ts';

export { cleanEnvironment } from './environment.ts';
export { ProcessError, type ProcessErrorKind } from './process-error.ts';

const DEFAULT_MAX_OUTPUT_BYTES = 16 * 1024 * 1024;
const MAX_STDERR_LENGTH = 128 * 1024;
const DEFAULT_GRACE_MS = 2_000;
/** How long a descendant may keep the output pipes open after the program has exited. */
const DRAIN_MS = 1_000;

export type OutputStream = 'stdout' | 'stderr';

export interface ProgramInput {
  readonly program: string;
  readonly args: readonly string[];
  readonly cwd: string;
  /** The complete environment, because nothing is inherited. See `cleanEnvironment`. */
  readonly env: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal | undefined;
  /** The time between SIGTERM and SIGKILL. The default is 2 s. */
  readonly graceMs?: number;
  /** Called on start with the PID, which is also the process group ID. */
  readonly onStart?: (pid: number) => void;
}

export interface StreamInput extends ProgramInput {
  /** Matches the lines of standard error that are dropped, so that they cannot crowd out the others. */
  readonly harmlessLine?: RegExp;
}

export interface RunInput extends ProgramInput {
  /** The data for standard input, which is empty by default. */
  readonly input?: string | Uint8Array;
  readonly deadlineMs: number;
  /** The program is killed if its standard output exceeds this size. The default is 16 MiB. */
  readonly maxOutputBytes?: number;
  /**
   * `ends` keeps only the redacted head and tail, so the output limit never kills the program. The default is `all`.
   */
  readonly keepStdout?: 'all' | 'ends';
  /** Called with each redacted line of either stream, without its newline. */
  readonly onLine?: ((stream: OutputStream, line: string) => void) | undefined;
}

export interface RunOutput<Text extends string | Uint8Array = string> {
  /** The exit code is -1 if a signal killed the program. */
  readonly exitCode: number;
  /** Standard output is NOT redacted, except with `keepStdout: 'ends'`. */
  readonly stdout: Text;
  /** Standard error is redacted, and reduced to its head and tail if it is long. */
  readonly stderr: string;
  readonly signal: string | null;
}

export interface Run {
  /** Returns standard output as bytes. */
  (input: RunInput & { readonly encoding: 'buffer' }): Promise<RunOutput<Uint8Array>>;
  /** Returns standard output as UTF-8 text. */
  (input: RunInput): Promise<RunOutput>;
}

type AnyRunInput = RunInput & { readonly encoding?: 'buffer' };

/** Runs a program and returns its result for any exit code. Throws ProcessError, or an error from `onLine`. */
export const run: Run = async (input: AnyRunInput): Promise<never> => {
  const startedAt = performance.now();
  const stderr = new HeadTailBuffer(MAX_STDERR_LENGTH);
  const fail = createErrorFactory(input, startedAt, () => stderr.text());
  if (input.signal?.aborted) throw fail('cancelled', input.signal.reason);

  const child = startProcess(input, input.input === undefined ? 'ignore' : 'pipe');
  let termination: Promise<void> | undefined;
  let killReason: ProcessErrorKind | undefined;
  const terminate = (kind: ProcessErrorKind): void => {
    if (killReason !== undefined || child.pid === undefined) return;
    killReason = kind;
    termination = terminateGroup(child.pid, input.graceMs ?? DEFAULT_GRACE_MS);
  };
  const onAbort = (): void => terminate('cancelled');
  // Pass a listener's error to the caller. Thrown inside the stream's event handler, it would crash the process.
  let listenerFailure: { readonly error: unknown } | undefined;
  const onLine = (stream: OutputStream, line: string): void => {
    try {
      input.onLine?.(stream, line);
    } catch (error) {
      listenerFailure ??= { error };
      terminate('cancelled');
    }
  };
  const deadline = setTimeout(() => terminate('deadline'), input.deadlineMs);
  input.signal?.addEventListener('abort', onAbort, { once: true });

  try {
    const stdout = collectStdout(child.stdout, input, onLine, () => terminate('output'));
    const stderrLines = new LineSplitter(redactor, (line) => {
      stderr.add(line);
      onLine('stderr', line);
    });
    child.stderr.on('data', (chunk: Uint8Array) => stderrLines.write(chunk));
    if (input.input !== undefined) child.stdin?.end(input.input);

    const exit = await child.exited;
    if (exit.error !== undefined) throw fail(classifyStartFailure(exit.error, input.cwd), exit.error);
    await drainPipes(child);
    await termination;
    stderrLines.end();
    stdout.end();
    if (listenerFailure !== undefined) throw listenerFailure.error;
    if (killReason !== undefined) throw fail(killReason, killReason === 'cancelled' ? input.signal?.reason : undefined);
    return {
      exitCode: exit.exitCode,
      stdout: stdout.value(),
      stderr: stderr.text(),
      signal: exit.signal,
    } as never;
  } finally {
    clearTimeout(deadline);
    input.signal?.removeEventListener('abort', onAbort);
    child.release();
  }
};

export interface StreamedChild {
  readonly pid: number;
  readonly stdin: Writable;
  /**
   * The stream starts paused and is NOT redacted. Read it with `for await` or `pipe`, or call `resume()` after adding a
   * `data` listener. Backpressure limits memory use, because unread output stays in the pipe.
   */
  readonly stdout: Readable;
  /** Returns the redacted head and tail of standard error so far. */
  stderr(): string;
  /** This promise never rejects. */
  readonly exited: Promise<{ readonly exitCode: number; readonly signal: string | null }>;
  /** Terminates the process group and waits for the program to exit. */
  kill(): Promise<void>;
}

/** Starts a long-running program with open streams. Throws ProcessError if it cannot be started. */
export async function spawnStream(input: StreamInput): Promise<StreamedChild> {
  const startedAt = performance.now();
  const stderr = new HeadTailBuffer(MAX_STDERR_LENGTH);
  const fail = createErrorFactory(input, startedAt, () => stderr.text());
  if (input.signal?.aborted) throw fail('cancelled', input.signal.reason);
  const child = startProcess(input, 'pipe');
  const { pid } = child;
  if (pid === undefined) {
    const { error } = await child.exited;
    throw fail(classifyStartFailure(error, input.cwd), error);
  }
  const lines = new LineSplitter(redactor, (line) => void (input.harmlessLine?.test(line) || stderr.add(line)));
  child.stderr.on('data', (chunk: Uint8Array) => lines.write(chunk));
  // Callers detect an exit through `exited`. An unhandled EPIPE would crash this process.
  child.stdin?.on('error', () => {});
  child.stdout.on('error', () => {});
  // Without the pause, execa discards output that is not read immediately.
  child.stdout.pause();
  const kill = async (): Promise<void> => {
    await terminateGroup(pid, input.graceMs ?? DEFAULT_GRACE_MS);
    await exited;
  };
  const onAbort = (): void => void kill();
  input.signal?.addEventListener('abort', onAbort, { once: true });
  const exited = child.exited.then(({ exitCode, signal }) => {
    input.signal?.removeEventListener('abort', onAbort);
    lines.end();
    child.release();
    return { exitCode, signal };
  });
  return { pid, stdin: child.stdin!, stdout: child.stdout, stderr: () => stderr.text(), exited, kill };
}

/** Adapters receive these functions as a dependency, so that tests can replace them. */
export interface Programs {
  readonly run: Run;
  readonly spawnStream: typeof spawnStream;
}

interface StartedProcess {
  readonly pid: number | undefined;
  readonly stdin: Writable | null;
  readonly stdout: Readable;
  readonly stderr: Readable;
  readonly closed: Promise<void>;
  readonly exited: Promise<{ exitCode: number; signal: string | null; error?: NodeJS.ErrnoException }>;
  release(): void;
}

function startProcess(input: ProgramInput, stdin: 'ignore' | 'pipe'): StartedProcess {
  const child = execa(input.program, [...input.args], {
    cwd: input.cwd,
    env: { ...input.env },
    extendEnv: false,
    shell: false,
    stdin,
    stdout: 'pipe',
    stderr: 'pipe',
    buffer: false,
    encoding: 'buffer',
    reject: false,
    // A separate process group lets descendants be killed too. `adoptGroup` replaces execa's cleanup on exit.
    detached: true,
    cleanup: false,
  });
  const { pid } = child;
  if (pid !== undefined) {
    adoptGroup(pid);
    input.onStart?.(pid);
  }
  const closed = new Promise<void>((resolve) => {
    void child.then(
      () => resolve(),
      () => resolve(),
    );
  });
  const exited = new Promise<{ exitCode: number; signal: string | null; error?: NodeJS.ErrnoException }>((resolve) => {
    child.nodeChildProcess.once('exit', (code: number | null, signal: string | null) =>
      resolve({ exitCode: code ?? -1, signal }),
    );
    if (pid === undefined) {
      void child.then((result) => resolve({ exitCode: -1, signal: null, error: getStartError(result) }));
    }
  });
  return {
    pid,
    stdin: child.stdin ?? null,
    stdout: child.stdout,
    stderr: child.stderr,
    closed,
    exited,
    release: () => {
      if (pid !== undefined) releaseGroup(pid);
    },
  };
}

function getStartError(result: object): NodeJS.ErrnoException {
  const cause = 'cause' in result ? result.cause : undefined;
  return cause instanceof Error ? cause : new Error('unknown spawn error');
}

/** Waits for the pipes to close, and kills the remaining processes of the group. */
async function drainPipes(child: StartedProcess): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<'late'>((resolve) => {
    timer = setTimeout(() => resolve('late'), DRAIN_MS);
  });
  const first = await Promise.race([child.closed, late]);
  clearTimeout(timer);
  if (child.pid === undefined) return;
  signalGroup(child.pid, 'SIGKILL');
  if (first !== 'late') return;
  // A process that left the group may still hold the pipes open, so stop reading.
  await Promise.race([child.closed, new Promise((resolve) => setTimeout(resolve, 100))]);
  child.stdout.destroy();
  child.stderr.destroy();
}

interface Collector {
  end(): void;
  value(): string | Uint8Array;
}

function collectStdout(
  stream: Readable,
  input: AnyRunInput,
  onLine: (stream: OutputStream, line: string) => void,
  onLimitExceeded: () => void,
): Collector {
  const keepAll = input.keepStdout !== 'ends';
  const maxBytes = input.maxOutputBytes ?? DEFAULT_MAX_OUTPUT_BYTES;
  const chunks: Uint8Array[] = [];
  const headAndTail = new HeadTailBuffer(maxBytes);
  let sizeBytes = 0;
  const lines =
    keepAll && input.onLine === undefined
      ? null
      : new LineSplitter(redactor, (line) => {
          if (!keepAll) headAndTail.add(line);
          onLine('stdout', line);
        });
  stream.on('data', (chunk: Uint8Array) => {
    lines?.write(chunk);
    if (!keepAll) return;
    sizeBytes += chunk.length;
    if (sizeBytes > maxBytes) {
      chunks.length = 0;
      onLimitExceeded();
      return;
    }
    chunks.push(chunk);
  });
  return {
    end: () => lines?.end(),
    value: () => {
      if (!keepAll) return input.encoding === 'buffer' ? Buffer.from(headAndTail.text()) : headAndTail.text();
      const bytes = Buffer.concat(chunks);
      return input.encoding === 'buffer' ? bytes : bytes.toString('utf8');
    },
  };
}

const FAILURE_MESSAGES: Readonly<Record<ProcessErrorKind, (input: ProgramInput & { deadlineMs?: number }) => string>> =
  {
    missing: () => 'program not found in PATH',
    refused: () => 'failed to start',
    directory: (input) => `working directory ${input.cwd} does not exist`,
    deadline: (input) => `timed out after ${input.deadlineMs} ms and was killed`,
    cancelled: () => 'cancelled',
    output: () => 'exceeded its output limit and was killed',
  };

function createErrorFactory(input: ProgramInput, startedAt: number, stderr: () => string) {
  return (kind: ProcessErrorKind, cause?: unknown): ProcessError => {
    const detail = cause instanceof Error && kind === 'refused' ? `: ${cause.message}` : '';
    return new ProcessError(
      kind,
      redactor.redact(`${input.program}: ${FAILURE_MESSAGES[kind](input)}${detail}`),
      {
        stderr: stderr(),
        durationMs: performance.now() - startedAt,
      },
      // An execa error contains the unredacted arguments and environment, so only an abort reason is kept as the cause.
      kind === 'cancelled' ? cause : undefined,
    );
  };
}

function classifyStartFailure(error: NodeJS.ErrnoException | undefined, cwd: string): ProcessErrorKind {
  if (error?.code !== 'ENOENT') {
    return error?.code === 'ENOTDIR' && !isDirectory(cwd) ? 'directory' : 'refused';
  }
  return isDirectory(cwd) ? 'missing' : 'directory';
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;
}

/** Resolves when a child accepts more input, has closed its input, or has exited. */
export function waitForDrain(stdin: Writable, exited?: Promise<unknown>): Promise<void> {
  if (!stdin.writableNeedDrain || stdin.destroyed) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = (): void => {
      stdin.off('drain', finish).off('close', finish);
      resolve();
    };
    stdin.on('drain', finish).on('close', finish);
    void exited?.then(finish);
  });
}
