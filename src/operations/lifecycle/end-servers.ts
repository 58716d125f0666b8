// Ends the servers that save their data on exit, where the stop signal of their container would not reach them. The engine
// signals only the main process, and kills all others when that has ended. A Redis that a script has started would so
// lose every write since its last snapshot, in the live stack and in the archive.
import { posix } from 'node:path';
import { awaitAll } from '../../core/async/concurrency.ts';
import { waitAtMost } from '../../core/async/race.ts';
import { ignoreFault } from '../../core/fault.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { ContainerEngine, RunResult } from '../../ports/container-engine.ts';
import type { QuiescedContainer } from '../../state/records/quiesce.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { INIT, KNOWN_SERVERS, selectCommandLines } from './known-servers.ts';
import { listRunningContainers } from './running-containers.ts';

/** Each of these stops all its programs in order, and would restart one that ends. */
const SUPERVISOR = /(?:^|[ /])(?:supervisord|s6-supervise|runsv|systemd)(?: |$)/;
const SAVE_SECONDS = 60;
/** The kernel keeps only this much of a program's name. */
const MAX_NAME_LENGTH = 15;
const EXIT_REFUSED = 77;
const EXITS_WITHOUT_SHELL = [126, 127];

// The control group tells the container's own processes from others, which it sees if it shares a PID namespace.
const SCRIPT = `own=$(cat /proc/self/cgroup) || exit ${EXIT_REFUSED}
pids=
for dir in /proc/[0-9]*; do
  { read -r name <"$dir/comm"; } 2>/dev/null || continue
  for wanted; do
    if [ "$name" = "$wanted" ] && [ "$dir" != /proc/1 ] && [ "$(cat "$dir/cgroup")" = "$own" ]; then
      pid=\${dir#/proc/}
      kill -TERM "$pid" || [ ! -d "$dir" ] || exit ${EXIT_REFUSED}
      pids="$pids $pid"
    fi
  done
done
for pid in $pids; do
  while { read -r _ _ state _ <"/proc/$pid/stat"; } 2>/dev/null && [ "$state" != Z ]; do sleep 0.1 || sleep 1; done
done`;

const toProgram = (commandLine: string): string => posix.basename(commandLine.split(' ', 1)[0] ?? '');

/** Names the programs to end. `commandLines` are in the order in which the processes started. */
export function listUnreachedServers(commandLines: readonly string[]): readonly string[] {
  if (commandLines.some((line) => SUPERVISOR.test(line))) return [];
  const others = commandLines.filter((line) => !INIT.test(toProgram(line))).slice(1);
  // The databases with `onlyWith` are built to survive a kill, and a plain SIGTERM is not their stop signal.
  const lines = KNOWN_SERVERS.flatMap((server) => (server.onlyWith ? [] : selectCommandLines(server, others)));
  return [...new Set(lines.map(toProgram))];
}

export interface StopOptions {
  readonly signal: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
  /** Called for a service whose `pre_stop` hook has failed. */
  readonly onHookFailure?: ((service: string) => void) | undefined;
}

/** Call this right before the container is stopped. A server that cannot be ended causes only a warning. */
export async function endUnreachedServers(
  deps: Pick<Dependencies, 'clock' | 'engine'>,
  { id, service }: { readonly id: string; readonly service: string },
  { signal, note }: StopOptions,
): Promise<void> {
  const programs = listUnreachedServers((await deps.engine.listProcesses(id, signal).catch(ignoreFault)) ?? []);
  if (programs.length === 0) return;
  const subject = `${programs.join(', ')} in ${service}`;
  note?.(`asking ${subject} to save and exit, because the stop signal would not reach it`);
  // A script may end together with its server, and the restart policy would then start the container again. Any signal
  // from the engine turns that off until the next start, except for `restart: always` with a stop signal of its own.
  await deps.engine.kill(id, 'SIGCONT', signal).catch(ignoreFault);
  const limit = new AbortController();
  // A cancellation must not cut the saving short, because the container is then stopped and started again.
  const ending = signalServers(deps.engine, id, programs, limit.signal);
  const isInTime = await waitAtMost(deps.clock, SAVE_SECONDS * 1_000, ending).finally(() => limit.abort());
  const { exitCode = 0 } = (await ending) ?? {};
  if (isInTime && exitCode !== EXIT_REFUSED && !EXITS_WITHOUT_SHELL.includes(exitCode)) return;
  const problem = isInTime ? 'could not be signalled' : `has not saved within ${SAVE_SECONDS} s`;
  note?.(`warning: ${subject} ${problem}, so the stop may lose its latest writes; run it as a service of its own`);
}

/** Call this right before the Swarm services in `stops` are stopped. */
export async function endServersInTasks(
  ctx: OperationContext,
  stack: string,
  stops: readonly QuiescedContainer[],
  options: StopOptions,
): Promise<void> {
  const project = getProjectName(stack);
  const containers = (await listRunningContainers(ctx, project, true, options.signal).catch(ignoreFault)) ?? [];
  await awaitAll(
    containers.map(async ({ engine, ...container }) => {
      if (engine && stops.some(({ service }) => service?.name === `${project}_${container.service}`))
        await endUnreachedServers({ clock: ctx.deps.clock, engine }, container, options);
    }),
  );
}

/** Returns null, or any exit code, if the container has ended together with the server. */
async function signalServers(
  engine: ContainerEngine,
  id: string,
  programs: readonly string[],
  signal: AbortSignal,
): Promise<RunResult | null> {
  const command = ['sh', '-c', SCRIPT, 'windlass', ...programs.map((name) => name.slice(0, MAX_NAME_LENGTH))];
  const runAs = (user: string): Promise<RunResult | null> =>
    engine.exec(id, { command, user, signal, onLine: () => {} }).catch(ignoreFault);
  const result = await runAs('');
  return result?.exitCode === EXIT_REFUSED ? runAs('0') : result;
}
