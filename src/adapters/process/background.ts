// Starts a long-running child that never keeps this process from exiting.
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { adoptGroup, releaseGroup, signalGroup } from './process-group.ts';

export interface BackgroundProcess {
  /** Resolves when the child has exited, with the error if it could not be started. */
  readonly exited: Promise<Error | null>;
  /** Returns the end of the standard error that was written since the last call. */
  takeErrorOutput(): string;
  /** Kills the child and its descendants. */
  kill(): void;
}

const MAX_ERROR_CHARACTERS = 8192;

/** The child's standard input is a pipe that closes when this process ends, even by SIGKILL. */
export function startBackgroundProcess(
  program: string,
  args: readonly string[],
  env: Readonly<Record<string, string>>,
): BackgroundProcess {
  const child = spawn(program, args, { env, cwd: '/', detached: true, stdio: ['pipe', 'ignore', 'pipe'] });
  const { pid } = child;
  let isRunning = pid !== undefined;
  let errorOutput = '';
  function kill(): void {
    if (isRunning && pid !== undefined) signalGroup(pid, 'SIGKILL');
  }
  const exited = new Promise<Error | null>((resolve) => {
    child.on('error', resolve);
    child.once('close', () => resolve(null));
    child.once('exit', () => {
      kill();
      isRunning = false;
      if (pid !== undefined) releaseGroup(pid);
    });
  });
  if (pid !== undefined) {
    adoptGroup(pid);
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      errorOutput = (errorOutput + text).slice(-MAX_ERROR_CHARACTERS);
    });
    child.unref();
    for (const pipe of [child.stdin, child.stderr]) (pipe as Socket).unref();
  }
  return {
    exited,
    kill,
    takeErrorOutput() {
      const text = errorOutput;
      errorOutput = '';
      return text;
    },
  };
}
