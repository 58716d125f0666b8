// Notices a `docker compose up` that someone is running for the stack's project from another folder. Compose creates
// all new containers before it starts the first, so one of them is in the state `created` until the command ends.
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';

const OUTSIDE_UP_WAIT_MS = 60_000;
/** Applies while Compose has nothing to wait for, as after `--no-start` or Ctrl-C, and no container changes. */
const IDLE_WAIT_MS = 3_000;
/** Compose's default limit for stopping the container that a new one replaces. */
const STOP_MS = 10_000;
/** How far the clock of a node may be ahead. */
const CLOCK_SKEW_MS = 5_000;

export interface OutsideUp {
  /** The services that the command has begun to replace. */
  readonly services: readonly string[];
  /** The time until which it may go on. It may have passed. */
  readonly untilMs: number;
  /** The state of the containers, and when it was first seen. */
  readonly progress: string;
  readonly progressAtMs: number;
}

/** `earlier` is the previous result for the same stack. */
export function findOutsideUp(
  containers: readonly ObservedContainer[],
  desired: Desired,
  nowMs: number,
  earlier: OutsideUp | undefined,
): OutsideUp | null {
  const outside = containers.filter(
    ({ workingDir, configHash }) => configHash !== '' && workingDir !== desired.projectDir,
  );
  const unstarted = outside.filter(({ state }) => state === 'created');
  // The command ends at the first container that the engine cannot start, as when its port is taken.
  if (unstarted.some(({ detail }) => detail?.error)) return null;
  const sinceMs = Math.min(...unstarted.map(({ createdAtMs }) => createdAtMs));
  if (sinceMs > nowMs + CLOCK_SKEW_MS) return null;
  // A project that was taken over keeps its old containers, which come from another folder too.
  const replaced = outside.filter(({ createdAtMs }) => createdAtMs > sinceMs - OUTSIDE_UP_WAIT_MS);
  const services = [...new Set(replaced.map(({ service }) => service))];
  // Compose waits for an old container to stop, for a healthcheck, and for a one-shot.
  const isAwaited = (container: ObservedContainer): boolean =>
    (!replaced.includes(container) && services.includes(container.service)) ||
    container.health === 'starting' ||
    desired.services.some(({ name, oneShot }) => oneShot && name === container.service);
  const hasWork = containers.some((container) => container.state === 'running' && isAwaited(container));
  const progress = containers
    .map(({ name, state, health }) => `${name} ${state} ${health}`)
    .sort()
    .join();
  // A process that has just started has not seen the command's last step.
  const seenAtMs = earlier ? nowMs : Math.min(nowMs, Math.max(...unstarted.map((one) => one.createdAtMs)) + STOP_MS);
  const progressAtMs = earlier?.progress === progress ? earlier.progressAtMs : seenAtMs;
  const untilMs = Math.min(sinceMs + OUTSIDE_UP_WAIT_MS, hasWork ? Infinity : progressAtMs + IDLE_WAIT_MS);
  return { services, untilMs, progress, progressAtMs };
}
