// Starts the long-lived processes of the test hosts, and ends them by their recorded IDs.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

const COMMAND_MS = 120_000;
const WAIT_MS = 90_000;
export const SEARCH_PATH = [process.env['PATH'], '/usr/sbin', '/sbin'].join(delimiter);

/** Returns the standard output, and rejects if the exit code is not 0. */
export async function run(program: string, ...args: readonly string[]): Promise<string> {
  const options = { timeout: COMMAND_MS, maxBuffer: 64 * 1024 * 1024, env: { PATH: SEARCH_PATH } };
  return (await promisify(execFile)(program, args, options)).stdout;
}

export async function waitUntil(subject: string, isDone: () => boolean | Promise<boolean>, pollMs = 25): Promise<void> {
  for (const untilMs = Date.now() + WAIT_MS; !(await isDone()); await sleep(pollMs))
    if (Date.now() > untilMs) throw new Error(`timed out waiting for ${subject}`);
}

export function readIfExists(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** Returns null for a process that has ended. The start time tells a process from a later one with the same ID. */
function readStartTime(pid: number): string | null {
  const fields = readIfExists(`/proc/${pid}/stat`).split(') ').at(-1)?.split(' ') ?? [];
  return fields[0] === 'Z' ? null : (fields[19] ?? null);
}

export function writePidFile(path: string, pid: number): void {
  writeFileSync(path, `${pid} ${readStartTime(pid)}`);
}

/** Returns null unless the recorded process still runs. */
export function readPidFile(path: string): number | null {
  const [pid, startTime] = readIfExists(path).split(' ');
  return startTime !== undefined && readStartTime(Number(pid)) === startTime ? Number(pid) : null;
}

export async function killRecordedProcess(pidFile: string): Promise<void> {
  const pid = readPidFile(pidFile);
  if (pid === null) return;
  try {
    process.kill(pid, 'SIGKILL');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
  }
  await waitUntil(`process ${pid} to end`, () => readPidFile(pidFile) === null);
}

/** Writes `PREFIX.pid` and `PREFIX.log`. Unless it is detached, the process is killed when this one ends. */
export function startProcess(
  prefix: string,
  command: readonly string[],
  options: { readonly detached: boolean; readonly ipc?: boolean },
): ChildProcess {
  const log = openSync(`${prefix}.log`, 'a');
  const child = spawn('setpriv', ['--pdeathsig', options.detached ? 'clear' : 'KILL', ...command], {
    stdio: ['ignore', log, log, ...(options.ipc ? (['ipc'] as const) : [])],
    env: { PATH: SEARCH_PATH },
    cwd: '/',
    detached: true,
  });
  closeSync(log);
  if (child.pid === undefined) throw new Error('cannot start setpriv; install util-linux');
  writePidFile(`${prefix}.pid`, child.pid);
  child.unref();
  return child;
}
