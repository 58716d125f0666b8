// Runs a command in a running container and kills it, with its children, when the caller aborts.

import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { Fault } from '../../core/fault.ts';
import { hasWording } from '../../core/wording.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ExecInput, RunResult } from '../../ports/container-engine.ts';
import { collectBuffers } from '../process/collect-buffers.ts';
import type { ApiClient } from './api/client.ts';
import { FrameReader } from './api/log-stream.ts';
import { OutputReceipt } from './output-receipt.ts';

// Docker cannot stop an exec, so its processes are found by this marker in their environment.
export const MARKER_VARIABLE = 'WINDLASS_EXEC';
const TERM_GRACE_MS = 2_000;
const MAX_KILL_ROUNDS = 20;
const SIGNAL_TIMEOUT_MS = 10_000;

// PostgreSQL as a container's first process adopts all orphans, and takes one that was killed for a crashed backend. So
// only childless processes are ended there, and a command that has already left its parent is spared. A script must not
// go on to its next command either. A waiting shell gets SIGINT, on which it exits once it has collected its child. Bash
// goes on if the child has handled that signal, so every parent also loses the right to open files, which any further
// program needs. Background jobs ignore SIGINT and end first, because their shell would not wait for them.
const INTERRUPT_SCRIPT = `read_status() {
  value=
  while read -r key value; do [ "$key" != "$1:" ] || break; done <"/proc/$2/status"
}
contains() {
  while read -r line || [ -n "$line" ]; do case $line in *"$1"*) return 0 ;; esac; done <"$2"
  return 1
}
list_children() {
  for d in /proc/[0-9]*; do read_status PPid "\${d#/proc/}"; [ "$value" != "$1" ] || echo "\${d#/proc/}"; done
}
has_sigint() { read_status "$1" "$2"; case $value in *[2367abef]) ;; *) return 1 ;; esac; }
freeze() {
  if contains do_wait "/proc/$1/wchan" || ! [ "/proc/$1/exe" -ef /bin/bash ]; then is_waiting=1; else is_waiting=; fi
  kill -STOP "$1" || return
  frozen="$1 $frozen"
  children=$(list_children "$1")
  if [ -z "$children" ]; then
    if has_sigint SigIgn "$1"; then background="$background $1"; else childless="$childless $1"; fi
    return
  fi
  prlimit --pid "$1" --nofile=0
  if [ "/proc/$1/exe" -ef /bin/sh ] || [ "/proc/$1/exe" -ef /bin/bash ]; then
    if [ -n "$is_waiting" ] && has_sigint SigCgt "$1"; then shells="$shells $1"; fi
  fi
  for child in $children; do freeze "$child"; done
}
frozen= background= childless= shells=
trap 'for p in $frozen; do kill -CONT "$p"; done' EXIT
for p in $(list_children 0); do if contains "$1" "/proc/$p/environ"; then freeze "$p"; fi; done
[ -n "$frozen" ] || exit 0
if [ -n "$background" ]; then kill -KILL $background; exit 1; fi
for p in $shells; do kill -INT "$p"; done
for p in $childless; do
  if [ "$2" = KILL ] && has_sigint SigCgt "$p"; then kill -KILL "$p"; else kill -INT "$p"; fi
done
exit 1`;

// Runs in the container and signals every process that has the marker. It exits with 1 if it found any, otherwise 0. It
// avoids `grep -F`, which in BusyBox stops at the first NUL byte.
const SIGNAL_ALL_SCRIPT = `command -v grep >/dev/null 2>&1 || exit 3
n=0
for d in /proc/[0-9]*; do
  if grep -q "$1" "$d/environ" 2>/dev/null; then kill -"$2" "\${d#/proc/}" 2>/dev/null; n=1; fi
done
exit $n`;
const SIGNAL_SCRIPT = `read -r first </proc/1/comm
case $first in postgres | postmaster) ${INTERRUPT_SCRIPT} ;; esac
${SIGNAL_ALL_SCRIPT}`;

// Like SIGNAL_SCRIPT, but it spares each process that has a child, even a dead one that it has yet to collect. All are
// stopped meanwhile, so that none forks after the check, and no reader of a pipe outlives its writer.
const SIGNAL_CHILDLESS_SCRIPT = `command -v grep >/dev/null 2>&1 || exit 3
marked=
for f in $(grep -l "$1" /proc/[0-9]*/environ 2>/dev/null); do f=\${f%/*}; marked="$marked \${f#/proc/}"; done
[ -n "$marked" ] || exit 0
trap 'for p in $marked; do kill -CONT "$p"; done' EXIT
for p in $marked; do kill -STOP "$p"; done
parents=$(echo $(grep -h ^PPid: /proc/[0-9]*/status))
for p in $marked; do case "$parents " in *" $p "*) ;; *) kill -"$2" "$p" ;; esac; done
exit 1`;

interface ExecState {
  readonly Running: boolean;
  readonly ExitCode: number | null;
  readonly Pid: number;
}

/** Throws ENGINE_REFUSED if an aborted command cannot be killed and may still be running. */
export async function execInContainer(
  client: ApiClient,
  clock: Clock,
  id: string,
  input: ExecInput,
): Promise<RunResult> {
  if (input.signal.aborted) return { exitCode: -1, timedOut: true };
  const marker = `${MARKER_VARIABLE}=${clock.id()}`;
  const environment = Object.entries(input.environment ?? {}).map(([name, value]) => `${name}=${value}`);
  const receipt = input.stdout && !input.stdin ? new OutputReceipt(clock.id()) : null;
  const hasInput = input.stdin !== undefined || receipt !== null;
  const execId = await createExec(client, id, {
    command: receipt?.wrapCommand(input.command) ?? input.command,
    user: input.user ?? '',
    environment: [...environment, marker],
    privileged: input.privileged ?? false,
    workingDir: input.workingDir ?? '',
    hasInput,
  });
  if (input.signal.aborted) return { exitCode: -1, timedOut: true };
  const socket = hasInput ? client.hijack(buildStartRequest(execId)) : null;
  const opening = socket ?? startExec(client, execId);
  const inputFailure = new AbortController();
  const signal = AbortSignal.any([input.signal, inputFailure.signal]);
  let killed: Promise<void> | null = null;
  const stopReading = new AbortController();
  const onAbort = () => {
    // Wait for the exec to start, or there would be no process to find yet.
    const killing = opening
      .then(
        () => killExec(client, clock, id, execId, marker, input),
        () => {},
      )
      .finally(() => stopReading.abort());
    killing.catch(() => {});
    killed = killing;
  };
  signal.addEventListener('abort', onAbort, { once: true });
  try {
    const open = await socket;
    const writer = open && new InputWriter(open);
    if (input.stdin) writer?.writeAll(input.stdin).catch((error: unknown) => inputFailure.abort(error));
    const onStdout = (bytes: Buffer): void => {
      const own = receipt?.take(bytes) ?? bytes;
      if (own.length > 0 && !signal.aborted) input.stdout?.write(own);
      if (receipt?.isComplete) open?.end('\n');
    };
    await readOutput(await opening, { ...input, onStdout }, stopReading.signal, signal);
    if (!signal.aborted && (receipt ? !receipt.isComplete : writer?.hasFailed)) throw createLostFault();
  } catch (error) {
    const code = getStartFailureCode(error);
    if (code !== null) {
      input.onLine({ stream: 'stderr', text: (error as Fault).message });
      return { exitCode: code, timedOut: false };
    }
    // A command that exits before it has read its input resets the connection. If it failed, its exit code is reported
    // instead of the reset.
    if (killed === null && !(socket && (await waitForExit(client, clock, execId)).ExitCode)) throw error;
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
  if (killed !== null) await (killed as Promise<void>);
  inputFailure.signal.throwIfAborted();
  const state = await waitForExit(client, clock, execId);
  return { exitCode: state.ExitCode ?? -1, timedOut: killed !== null };
}

export async function createExec(
  client: ApiClient,
  id: string,
  input: {
    readonly command: readonly string[];
    readonly user: string;
    readonly environment: readonly string[];
    readonly privileged: boolean;
    readonly workingDir?: string;
    readonly hasInput?: boolean;
    readonly hasTty?: boolean;
  },
): Promise<string> {
  const { Id } = await client.json<{ Id: string }>({
    method: 'POST',
    path: `/containers/${encodeURIComponent(id)}/exec`,
    body: {
      ...(input.hasInput && { AttachStdin: true }),
      AttachStdout: true,
      AttachStderr: true,
      Tty: input.hasTty ?? false,
      Cmd: input.command,
      User: input.user,
      Env: input.environment,
      Privileged: input.privileged,
      ...(input.workingDir && { WorkingDir: input.workingDir }),
    },
  });
  return Id;
}

const buildStartRequest = (execId: string) =>
  ({ method: 'POST', path: `/exec/${execId}/start`, body: { Detach: false, Tty: false } }) as const;

const startExec = (client: ApiClient, execId: string): Promise<Readable> => client.stream(buildStartRequest(execId));

class InputWriter {
  readonly #socket: Writable;
  hasFailed = false;

  /**
   * Hides failed writes from the socket, which would otherwise close itself. The output that it has not read yet says
   * why the command has stopped taking input.
   */
  constructor(socket: Writable) {
    this.#socket = socket;
    const write = socket._write.bind(socket);
    socket._write = (chunk, encoding, done) =>
      write(chunk, encoding, (error) => {
        if (error) this.hasFailed = true;
        done();
      });
  }

  /** Throws only the errors of `input`. */
  async writeAll(input: NonNullable<ExecInput['stdin']>): Promise<void> {
    for await (const chunk of input) {
      const error = await new Promise((resolve) => this.#socket.write(chunk, resolve));
      if (error || this.hasFailed) return;
    }
    this.#socket.end();
  }
}

interface OutputListeners extends Pick<ExecInput, 'onLine' | 'stdout'> {
  /** Writes the bytes to `stdout`, if that is set. */
  readonly onStdout?: (bytes: Buffer) => void;
}

/** Once `discard` aborts, it no longer waits for `stdout`, because the engine does not end an exec with unread output. */
async function readOutput(
  body: Readable,
  { onLine, stdout, onStdout }: OutputListeners,
  signal: AbortSignal,
  discard = signal,
): Promise<void> {
  const reader = new FrameReader(stdout && onStdout);
  const onAbort = () => body.destroy();
  signal.addEventListener('abort', onAbort, { once: true });
  if (signal.aborted) onAbort();
  try {
    for await (const chunk of readUpToError(body)) {
      for (const line of reader.push(chunk)) onLine(line);
      collectBuffers(chunk.length);
      if (stdout?.writableNeedDrain) await once(stdout, 'drain', { signal: discard }).catch(() => {});
    }
  } catch (error) {
    if (!signal.aborted) throw createLostFault(error);
  } finally {
    signal.removeEventListener('abort', onAbort);
    for (const line of reader.flush()) onLine(line);
    body.destroy();
  }
}

/** A stream's own iterator skips what the stream has buffered when the connection is reset. */
async function* readUpToError(body: Readable): AsyncGenerator<Buffer> {
  try {
    yield* body;
  } catch (error) {
    for (let rest: Buffer | null = body.read(); rest !== null; rest = body.read()) yield rest;
    throw error;
  }
}

const createLostFault = (cause?: unknown): Fault =>
  new Fault('ENGINE_UNREACHABLE', 'lost the connection to the Docker engine during an exec', { cause });

/** The output stream closes shortly before the engine records the exit code, so this polls for it. */
export async function waitForExit(client: ApiClient, clock: Clock, execId: string): Promise<ExecState> {
  for (let tries = 0; ; tries += 1) {
    const state = await client.json<ExecState>({ method: 'GET', path: `/exec/${execId}/json` });
    if (!state.Running || tries === 40) return state;
    await clock.sleep(50);
  }
}

async function killExec(
  client: ApiClient,
  clock: Clock,
  id: string,
  execId: string,
  marker: string,
  { leavesNoOrphans }: ExecInput,
): Promise<void> {
  const state = await client.json<ExecState>({ method: 'GET', path: `/exec/${execId}/json` });
  if (leavesNoOrphans) await endChildrenFirst(client, clock, id, marker);
  await killMarkedInContainer(client, clock, id, marker);
  if ((await waitForExit(client, clock, execId)).Running && state.Pid !== 0) throw createKillFault(id);
}

/** Gives up on processes that keep starting new children. */
async function endChildrenFirst(client: ApiClient, clock: Clock, id: string, marker: string): Promise<void> {
  for (let round = 0; round < MAX_KILL_ROUNDS; round += 1) {
    const signalName = round < MAX_KILL_ROUNDS / 2 ? 'TERM' : 'KILL';
    if (await signalMarked(client, clock, id, marker, signalName, SIGNAL_CHILDLESS_SCRIPT)) return;
    await clock.sleep(100);
  }
}

/** Kills the marked processes, even if another Windlass process started them. Throws ENGINE_REFUSED if any survive. */
export async function killMarkedInContainer(
  client: ApiClient,
  clock: Clock,
  id: string,
  marker: string,
  signal?: AbortSignal,
): Promise<void> {
  if (await signalMarked(client, clock, id, marker, 'TERM')) return;
  const untilMs = clock.nowMs() + TERM_GRACE_MS;
  let allExited = false;
  while (!allExited && clock.nowMs() < untilMs) {
    await clock.sleep(100, signal);
    allExited = await signalMarked(client, clock, id, marker, '0');
  }
  // Repeat, because a process may fork just before it is killed.
  for (let round = 0; !allExited; round += 1) {
    if (round === MAX_KILL_ROUNDS) throw createKillFault(id);
    allExited = await signalMarked(client, clock, id, marker, 'KILL');
    if (!allExited) await clock.sleep(50, signal);
  }
}

export const hasMarkedProcess = async (client: ApiClient, clock: Clock, id: string, marker: string): Promise<boolean> =>
  !(await signalMarked(client, clock, id, marker, '0', SIGNAL_ALL_SCRIPT));

/** Returns true if no process has the marker. */
async function signalMarked(
  client: ApiClient,
  clock: Clock,
  id: string,
  marker: string,
  signalName: string,
  script = SIGNAL_SCRIPT,
): Promise<boolean> {
  const execId = await createExec(client, id, {
    command: ['/bin/sh', '-c', script, 'sh', marker, signalName],
    user: '0',
    environment: [],
    // Unprivileged root cannot read the environment of another user's process.
    privileged: true,
  }).catch((error: unknown) => {
    // A stopped container has no processes left, but a paused one still does.
    const status = error instanceof Fault ? error.data['status'] : null;
    if (status === 404 || (status === 409 && !hasWording(DOCKER_WORDINGS.paused, (error as Fault).message)))
      return null;
    throw error;
  });
  if (execId === null) return true;
  const code = await startExec(client, execId).then(
    async (body) => {
      await readOutput(body, { onLine() {} }, AbortSignal.timeout(SIGNAL_TIMEOUT_MS));
      return (await waitForExit(client, clock, execId)).ExitCode;
    },
    (error: unknown) => getStartFailureCode(error),
  );
  return code === 0 || code === 1 ? code === 0 : signalMarkedOnHost(marker, signalName, id);
}

/** The fallback for images without a shell or `grep`. It works only if this host sees the container's processes. */
function signalMarkedOnHost(marker: string, signalName: string, id: string): boolean {
  let allExited = true;
  let isVisible = false;
  for (const entry of readdirSync('/proc')) {
    if (!/^\d+$/.test(entry)) continue;
    try {
      isVisible ||= readFileSync(`/proc/${entry}/cgroup`, 'latin1').includes(id);
      if (!readFileSync(`/proc/${entry}/environ`, 'latin1').includes(marker)) continue;
      allExited = false;
      if (signalName !== '0') process.kill(Number(entry), `SIG${signalName}`);
    } catch {
      // The process has exited, or this user may not inspect it.
    }
  }
  if (allExited && !isVisible) throw createKillFault(id);
  return allExited;
}

/** Returns the shell's exit code for a missing or non-executable command, or null for any other error. */
function getStartFailureCode(error: unknown): number | null {
  if (
    !(error instanceof Fault) ||
    !hasWording([...DOCKER_WORDINGS.execFailed, ...DOCKER_WORDINGS.noProgram], error.message)
  )
    return null;
  return hasWording(DOCKER_WORDINGS.programDenied, error.message) ? 126 : 127;
}

function createKillFault(id: string): Fault {
  return new Fault('ENGINE_REFUSED', `cannot kill a command in container ${id.slice(0, 12)}; it may still be running`, {
    data: { container: id, reason: 'exec-not-ended' },
  });
}
