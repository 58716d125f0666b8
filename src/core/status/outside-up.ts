// Notices a `docker compose up` that someone is running for the stack's project from another folder. Compose creates
// all new containers before it starts the first, so one of them is in the state `created` until the command ends.
import type { ObservedContainer } from '../state/observed.ts';

const OUTSIDE_UP_WAIT_MS = 60_000;
/** Applies while Compose has nothing to wait for, as after `--no-start` or Ctrl-C. It covers the default stop timeout. */
const IDLE_WAIT_MS = 15_000;
/** How far the clock of a node may be ahead. */
const CLOCK_SKEW_MS = 5_000;

/** Returns the services that the command has begun to replace and the time until which it may go on, or null. */
export function findOutsideUp(
  containers: readonly ObservedContainer[],
  projectDir: string,
  nowMs: number,
): { readonly services: readonly string[]; readonly untilMs: number } | null {
  const outside = containers.filter(({ workingDir, configHash }) => configHash !== '' && workingDir !== projectDir);
  const unstarted = outside.filter(({ state }) => state === 'created');
  // The command ends at the first container that the engine cannot start, as when its port is taken.
  if (unstarted.some(({ detail }) => detail?.error)) return null;
  const sinceMs = Math.min(...unstarted.map(({ createdAtMs }) => createdAtMs));
  // A project that was taken over keeps its old containers, which come from another folder too.
  const replaced = outside.filter(({ createdAtMs }) => createdAtMs > sinceMs - OUTSIDE_UP_WAIT_MS);
  const services = [...new Set(replaced.map(({ service }) => service))];
  const hasWork = containers.some(
    ({ state, health, service }) => state === 'running' && (health === 'starting' || services.includes(service)),
  );
  const idleAtMs = Math.max(...unstarted.map(({ createdAtMs }) => createdAtMs)) + IDLE_WAIT_MS;
  const untilMs = Math.min(sinceMs + OUTSIDE_UP_WAIT_MS, hasWork ? Infinity : idleAtMs);
  return sinceMs > nowMs + CLOCK_SKEW_MS || untilMs <= nowMs ? null : { services, untilMs };
}
