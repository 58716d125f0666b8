// Quiesce: brings services to rest while their data is read or while they are restarted, and back. What was touched is on record before it is
// touched, so that it comes back also after a crash: whoever works on the stack next brings it back first. What a move brought to rest only the
// move itself wakes.
import { projectContainers } from '../../core/diff/diff.ts';
import type { Quiesce } from '../../core/spec/backup.ts';
import type { Workbench } from '../workbench.ts';

interface Rested {
  readonly id: string;
  readonly how: 'stop' | 'pause';
  /** Absent: of a backup. */
  readonly by?: 'restart';
}

const restKey = (stack: string): string => `quiesced/${stack}`;
/** The move for whose sake it rests. */
interface Moving {
  readonly move: string;
  /** Container of the project → when it was started last, as it was when they were brought to rest; '' = not told. */
  readonly starts: Readonly<Record<string, string>>;
}

const movingKey = (stack: string): string => `moving/${stack}`;

/** Stacks that a dead process left at rest. One that rests until a move of it is over is none. */
export const stacksAtRest = ({ house: { store } }: Workbench): readonly string[] =>
  [...store.values('quiesced/').keys()]
    .map((key) => key.slice('quiesced/'.length))
    .filter((stack) => store.value(movingKey(stack)) === undefined);

/** An older version wrote down the id alone. */
function movingOf({ house: { store } }: Workbench, stack: string): Moving | null {
  const found = store.value(movingKey(stack)) as Moving | string | undefined;
  return typeof found === 'string' ? { move: found, starts: {} } : (found ?? null);
}

/** The id of the move that it rests for, or null. */
export const movedBy = (bench: Workbench, stack: string): string | null => movingOf(bench, stack)?.move ?? null;

/** Whether something of it, by the names of its services, was started after it had been brought to rest for a move, and be it that it ended
 * again: a restart of the engine, or of the machine, starts also what was stopped, where its restart policy says so. */
export async function hasStarted(
  bench: Workbench,
  stack: string,
  project: string,
  services: ReadonlySet<string>,
): Promise<boolean> {
  const moving = movingOf(bench, stack);
  const containers = projectContainers(await bench.look.fresh([project]), project);
  return containers.some(({ id, service, oneOff, state, detail }) => {
    if (!services.has(service) || oneOff) return false;
    if (state === 'running' || state === 'restarting') return true;
    const before = moving?.starts[id];
    return before !== undefined && before !== '' && (detail?.startedAt ?? before) !== before;
  });
}

/** Nobody goes on with the move: what rests for it is woken by whoever looks after what rests. */
export const forgetMove = ({ house: { store } }: Workbench, stack: string): void => store.deleteValue(movingKey(stack));

/** `how`: service → what is done with its running containers, in the order in which they start again. `move`: they rest until that is over. */
export async function rest(
  bench: Workbench,
  stack: string,
  project: string,
  how: ReadonlyMap<string, Quiesce>,
  signal: AbortSignal,
  move?: string,
): Promise<void> {
  const { store, runtime } = bench.house;
  const containers = projectContainers(await bench.look.fresh(move === undefined ? 'known' : [project]), project);
  const running = containers.filter((one) => one.state === 'running' || one.state === 'restarting');
  const rested: Rested[] = [];
  for (const [service, way] of how)
    for (const one of running) {
      // One that crashes and comes up again would write at its next start; it cannot be paused.
      if (one.service === service && way !== 'none')
        rested.push({ id: one.id, how: one.state === 'restarting' ? 'stop' : way });
    }
  // Taken up again, there are those that rest already.
  const before =
    move === undefined ? [] : restedOf(bench, stack).filter((one) => !rested.some(({ id }) => id === one.id));
  if (rested.length > 0) store.putValue(restKey(stack), [...before, ...rested]);
  if (move !== undefined) {
    const starts = Object.fromEntries(containers.map(({ id, detail }) => [id, detail?.startedAt ?? '']));
    store.putValue(movingKey(stack), { move, starts } satisfies Moving);
  }
  for (const one of rested.toReversed()) {
    signal.throwIfAborted();
    await runtime[one.how](one.id, signal);
  }
}

const restedOf = ({ house: { store } }: Workbench, stack: string): readonly Rested[] =>
  (store.value(restKey(stack)) as readonly Rested[] | undefined) ?? [];

/** What brought it to rest, for people. */
export const restedBy = (bench: Workbench, stack: string): 'backup' | 'restart' =>
  restedOf(bench, stack).every(({ by }) => by === 'restart') ? 'restart' : 'backup';

/** Containers that `restart` stops, and starts before it ends: where it does not get that far, they are woken as after a backup. */
export async function throughRest(
  bench: Workbench,
  stack: string,
  ids: readonly string[],
  restart: () => Promise<void>,
): Promise<void> {
  const { store } = bench.house;
  const before = restedOf(bench, stack);
  const rested = ids.map((id): Rested => ({ id, how: 'stop', by: 'restart' }));
  store.putValue(restKey(stack), [...before, ...rested]);
  await restart();
  if (before.length > 0) store.putValue(restKey(stack), before);
  else store.deleteValue(restKey(stack));
}

/** Whatever is on record as brought to rest runs again, unless it rests for another move than `move`. Idempotent; a container that is gone
 * needs nothing. */
export async function wake(bench: Workbench, stack: string, signal: AbortSignal, move?: string): Promise<void> {
  const { store, runtime } = bench.house;
  const moving = movedBy(bench, stack);
  if (moving !== null && moving !== move) return;
  const rested = restedOf(bench, stack);
  // First: from here on it may write, and whoever comes after a crash wakes the rest of it.
  if (moving !== null) store.deleteValue(movingKey(stack));
  if (rested.length === 0) return;
  const { containers } = (await bench.look.fresh('known')).observed;
  for (const { id } of rested) {
    const one = containers.find((container) => container.id === id);
    if (one?.state === 'paused') await runtime.unpause(id, signal);
    else if (one && one.state !== 'running') await runtime.start(id, signal);
  }
  store.deleteValue(restKey(stack));
}

/** What rests is not to run again: something else has taken its place. */
export function leaveAtRest({ house: { store } }: Workbench, stack: string): void {
  store.deleteValue(restKey(stack));
  store.deleteValue(movingKey(stack));
}
