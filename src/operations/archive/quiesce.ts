// Quiesces and restarts services. Containers are recorded first, so that the next operation restarts them after a
// crash.
import { projectContainers } from '../../core/diff/containers.ts';
import type { Quiesce } from '../../core/spec/backup.ts';
import type { Workbench } from '../workbench.ts';

interface QuiescedContainer {
  readonly id: string;
  readonly how: 'stop' | 'pause';
  /** Absent if a backup quiesced the container. */
  readonly by?: 'restart';
}

const quiescedKey = (stack: string): string => `quiesced/${stack}`;
/** Identifies the move that stopped a stack. Only that move may restart it. */
interface MoveMarker {
  readonly move: string;
  /**
   * The start time of each container when the stack was stopped, by container ID. Empty if Docker did not report it.
   */
  readonly starts: Readonly<Record<string, string>>;
}

const movingKey = (stack: string): string => `moving/${stack}`;

/** Lists the quiesced stacks, such as those left by a crashed process. Stacks stopped for a move are excluded. */
export const stacksAtRest = ({ house: { store } }: Workbench): readonly string[] =>
  [...store.values('quiesced/').keys()]
    .map((key) => key.slice('quiesced/'.length))
    .filter((stack) => store.value(movingKey(stack)) === undefined);

/** Also reads the older format, which stored only the move's ID. */
function getMoveMarker({ house: { store } }: Workbench, stack: string): MoveMarker | null {
  const stored = store.value(movingKey(stack)) as MoveMarker | string | undefined;
  return typeof stored === 'string' ? { move: stored, starts: {} } : (stored ?? null);
}

/** Returns the ID of the move that stopped the stack, or null. */
export const movedBy = (ctx: Workbench, stack: string): string | null => getMoveMarker(ctx, stack)?.move ?? null;

/**
 * Returns true if any of the services started after the move stopped it, even if it has exited since. Depending on the
 * restart policy, a restart of Docker or the host also starts stopped containers.
 */
export async function hasStarted(
  ctx: Workbench,
  stack: string,
  project: string,
  services: ReadonlySet<string>,
): Promise<boolean> {
  const moving = getMoveMarker(ctx, stack);
  const containers = projectContainers(await ctx.look.fresh([project]), project);
  return containers.some(({ id, service, oneOff, state, detail }) => {
    if (!services.has(service) || oneOff) return false;
    if (state === 'running' || state === 'restarting') return true;
    const previous = moving?.starts[id];
    return previous !== undefined && previous !== '' && (detail?.startedAt ?? previous) !== previous;
  });
}

/** Releases the stack from an abandoned move, so that normal recovery restarts its containers. */
export const forgetMove = ({ house: { store } }: Workbench, stack: string): void => store.deleteValue(movingKey(stack));

/** `modes` lists the services in start order. With `move`, the containers stay quiesced until that move ends. */
export async function rest(
  ctx: Workbench,
  stack: string,
  project: string,
  modes: ReadonlyMap<string, Quiesce>,
  signal: AbortSignal,
  move?: string,
): Promise<void> {
  const { store, runtime } = ctx.house;
  const containers = projectContainers(await ctx.look.fresh(move === undefined ? 'known' : [project]), project);
  const running = containers.filter((container) => container.state === 'running' || container.state === 'restarting');
  const quiesced: QuiescedContainer[] = [];
  for (const [service, mode] of modes)
    for (const container of running) {
      // A crash-looping container cannot be paused and would write on its next start, so stop it.
      if (container.service === service && mode !== 'none')
        quiesced.push({ id: container.id, how: container.state === 'restarting' ? 'stop' : mode });
    }
  // A resumed move must keep the containers that it has already recorded.
  const previous =
    move === undefined
      ? []
      : listQuiescedContainers(ctx, stack).filter((container) => !quiesced.some(({ id }) => id === container.id));
  if (quiesced.length > 0) store.putValue(quiescedKey(stack), [...previous, ...quiesced]);
  if (move !== undefined) {
    const starts = Object.fromEntries(containers.map(({ id, detail }) => [id, detail?.startedAt ?? '']));
    store.putValue(movingKey(stack), { move, starts } satisfies MoveMarker);
  }
  for (const container of quiesced.toReversed()) {
    signal.throwIfAborted();
    await runtime[container.how](container.id, signal);
  }
}

const listQuiescedContainers = ({ house: { store } }: Workbench, stack: string): readonly QuiescedContainer[] =>
  (store.value(quiescedKey(stack)) as readonly QuiescedContainer[] | undefined) ?? [];

/** Returns the operation that quiesced the stack, for use in messages. */
export const restedBy = (ctx: Workbench, stack: string): 'backup' | 'restart' =>
  listQuiescedContainers(ctx, stack).every(({ by }) => by === 'restart') ? 'restart' : 'backup';

/** Records the containers as quiesced while `restart` runs, so that recovery starts them if it is interrupted. */
export async function throughRest(
  ctx: Workbench,
  stack: string,
  ids: readonly string[],
  restart: () => Promise<void>,
): Promise<void> {
  const { store } = ctx.house;
  const previous = listQuiescedContainers(ctx, stack);
  const quiesced = ids.map((id): QuiescedContainer => ({ id, how: 'stop', by: 'restart' }));
  store.putValue(quiescedKey(stack), [...previous, ...quiesced]);
  await restart();
  if (previous.length > 0) store.putValue(quiescedKey(stack), previous);
  else store.deleteValue(quiescedKey(stack));
}

/**
 * Restarts the quiesced containers, unless a move other than `move` stopped them. It is idempotent and skips removed
 * containers.
 */
export async function wake(ctx: Workbench, stack: string, signal: AbortSignal, move?: string): Promise<void> {
  const { store, runtime } = ctx.house;
  const moving = movedBy(ctx, stack);
  if (moving !== null && moving !== move) return;
  const quiesced = listQuiescedContainers(ctx, stack);
  // Delete the move record first: the stack may write data from here on, and crash recovery must finish the restart.
  if (moving !== null) store.deleteValue(movingKey(stack));
  if (quiesced.length === 0) return;
  const { containers } = (await ctx.look.fresh('known')).observed;
  for (const { id } of quiesced) {
    const observed = containers.find((container) => container.id === id);
    if (observed?.state === 'paused') await runtime.unpause(id, signal);
    else if (observed && observed.state !== 'running') await runtime.start(id, signal);
  }
  store.deleteValue(quiescedKey(stack));
}

/** Deletes the quiesce records without restarting anything, because another stack has replaced this one. */
export function leaveAtRest({ house: { store } }: Workbench, stack: string): void {
  store.deleteValue(quiescedKey(stack));
  store.deleteValue(movingKey(stack));
}
