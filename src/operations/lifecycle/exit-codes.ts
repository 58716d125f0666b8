// Finds out with which exit codes containers end when they are stopped.
import { waitAtMost } from '../../core/async/race.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { OperationContext } from '../context.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import type { RunningContainer } from './running-containers.ts';

const CONNECT_MS = 10_000;
/** The containers have ended by then, so this only covers an event that is on its way. */
const LATE_EVENT_MS = 1_000;

export interface ExitCodes {
  /** Returns the codes by container ID. A container is missing if it still runs, or if its code cannot be read. */
  read(): Promise<ReadonlyMap<string, number>>;
  close(): void;
}

/** Call this before the stop. Swarm removes a task that it has stopped, so only the engine's event has its exit code. */
export async function watchExitCodes(
  ctx: OperationContext,
  stack: string,
  project: string,
  containers: readonly RunningContainer[],
  signal: AbortSignal,
): Promise<ExitCodes> {
  const { clock } = ctx.deps;
  const codes = new Map<string, number>();
  if (containers.length === 0) return { read: async () => codes, close() {} };
  if (!isSwarmStack(ctx, stack)) {
    const read = async (): Promise<ReadonlyMap<string, number>> => {
      const observed = await ctx.deps.engine.observeProject(project, signal).catch(ignoreFault);
      for (const { id, state, exitCode } of observed ?? [])
        if (state === 'exited' && exitCode !== null) codes.set(id, exitCode);
      return codes;
    };
    return { read, close() {} };
  }
  const closed = new AbortController();
  const allEnded = Promise.withResolvers<void>();
  const listen = async (engine: ContainerEngine, onConnected: () => void): Promise<void> => {
    for await (const { action, id, exitCode } of engine.events(AbortSignal.any([signal, closed.signal]))) {
      onConnected();
      if (action === 'die' && exitCode !== null && containers.some((container) => container.id === id))
        codes.set(id, exitCode);
      if (codes.size === containers.length) allEnded.resolve();
    }
  };
  // A stream that breaks leaves codes unknown, which the caller must expect anyway.
  const connect = (engine: ContainerEngine): Promise<void> =>
    new Promise((resolve) => void listen(engine, resolve).then(resolve, () => resolve()));
  const engines = new Set(containers.flatMap(({ engine }) => engine ?? []));
  await waitAtMost(clock, CONNECT_MS, Promise.all([...engines].map(connect)));
  return {
    read: () => waitAtMost(clock, LATE_EVENT_MS, allEnded.promise).then(() => codes),
    close: () => closed.abort(),
  };
}
