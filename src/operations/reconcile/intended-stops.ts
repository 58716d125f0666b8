// Finds the stops that are no outage, because the operator, an operation, a hook or a backup tool wants them.
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { HealthSummary } from '../../core/status/outcome.ts';
import { getStopKey, listStopTimes, type StopTimes } from '../../core/status/stop-grace.ts';
import { findStopOwner, listBackupStops } from '../../state/stops.ts';
import type { Dependencies } from '../dependencies.ts';
import { isUnexpired } from '../guards/active-holds.ts';
import { listDataUses } from '../storage/data-uses.ts';
import { listDataTools } from './data-tools.ts';
import { isMovedHold, outlastsDeclaration } from './request-holds.ts';

/** How long a heal waits for a container that works on a stopped service's data, unless `healStoppedAfter` is set. */
const DATA_TOOL_WAIT_MS = 30 * 60_000;
const LIST_RETRY_MS = 5_000;

/** Returns the health of a stack that a hold keeps from running, or null. A move holds its stack before it stops it. */
export function findStoppingHold({ store, clock }: Dependencies, stack: string, isWell: boolean): HealthSummary | null {
  const hold = store
    .holds(stack)
    .filter((hold) => isUnexpired(hold, clock.nowMs()))
    .find((hold) => hold.kind === 'stopped' || (!isWell && (isMovedHold(hold) || outlastsDeclaration(hold))));
  if (!hold) return null;
  const detail = `${hold.kind === 'stopped' ? 'stopped manually' : 'held'}: ${hold.reason}`;
  return { state: 'failed', reason: 'Stopped', detail };
}

/** Returns the health of a stack that an operation has taken down for a while, or null. Its other services may fail in consequence. */
export function findStoppingOperation(deps: Dependencies, stack: string): HealthSummary | null {
  const owner = findStopOwner(deps, stack);
  if (owner === null) return null;
  const detail = `${owner === 'uninstall' ? 'an' : 'a'} ${owner} has stopped services`;
  return { state: 'waiting', detail, ...(owner === 'backup' && { reason: 'BackingUp' }) };
}

/** The services that a heal leaves alone for now, and when the first of those periods ends. */
export interface Grace {
  readonly services: ReadonlySet<string>;
  readonly untilMs: number;
  /** Set if the heal waits for someone's `docker compose up`, and not only for `healStoppedAfter`. */
  readonly awaitsUp?: true;
  /** The containers that the heal waits for. Empty if the engine could not list them. */
  readonly tools?: readonly string[];
}

/**
 * Returns the grace period that is running, if any. It lasts for `healStoppedAfterMs`, and without that setting while
 * another container works on the data. The engine is asked only if a service with data was stopped or removed on purpose.
 */
export async function findGrace(
  deps: Dependencies,
  applied: Applied,
  index: ObservedIndex,
  healStoppedAfterMs: number | null,
): Promise<Grace | null> {
  if (healStoppedAfterMs !== null) return trackStops(deps, applied, index, healStoppedAfterMs);
  const { stack } = applied;
  const nowMs = deps.clock.nowMs();
  const known = deps.state.stack.stopTimes.get(stack) ?? {};
  const stops = listDataStops(deps, applied, index, known);
  const recent = stops.filter(({ stoppedAtMs }) => nowMs < stoppedAtMs + DATA_TOOL_WAIT_MS);
  if (stops.length === 0 && Object.keys(known).length > 0) deps.state.stack.stopTimes.delete(stack);
  if (recent.length === 0) return null;
  const tools = await listDataTools(deps, stack, index, recent).catch(ignoreFault);
  const waiting = recent.filter((_, position) => !tools || tools[position]?.length);
  if (waiting.length === 0) return null;
  if (stops.some(({ key }) => known[key] === undefined))
    deps.state.stack.stopTimes.put(stack, Object.fromEntries(stops.map(({ key, stoppedAtMs }) => [key, stoppedAtMs])));
  const endMs = Math.min(...waiting.map(({ stoppedAtMs }) => stoppedAtMs)) + DATA_TOOL_WAIT_MS;
  return {
    services: new Set(waiting.map(({ service }) => service)),
    untilMs: tools ? endMs : nowMs + LIST_RETRY_MS,
    tools: [...new Set(tools?.flat())],
  };
}

/** Lists the deliberate stops of the servers that have data. A removal counts too, since no crash removes a container. */
function listDataStops(deps: Dependencies, applied: Applied, index: ObservedIndex, known: StopTimes) {
  const { stack, desired, roles, atMs } = applied;
  if (desired.swarm) return [];
  const nowMs = deps.clock.nowMs();
  const containers = listProjectContainers(index, applied.project);
  const times = listStopTimes(containers, known, nowMs);
  const stops = desired.services.flatMap(({ name: service, replicas }) => {
    if (roles[service] !== 'running' || replicas === 0) return [];
    const own = containers.filter((container) => container.service === service);
    const removal = `${service}/removed/${atMs}`;
    if (own.length === 0)
      return { service, key: removal, createdAtMs: atMs - (atMs % 1000), stoppedAtMs: known[removal] ?? nowMs };
    return own.flatMap((container) => {
      const key = getStopKey(container);
      const stoppedAtMs = times[key];
      return stoppedAtMs === undefined ? [] : { service, key, createdAtMs: container.createdAtMs, stoppedAtMs };
    });
  });
  if (stops.length === 0) return [];
  const uses = listDataUses(deps, applied, index);
  const backedUp = listBackupStops(deps, stack);
  return stops
    .map((stop) => ({ ...stop, uses: uses.filter(({ service }) => service === stop.service) }))
    .filter(({ service, uses }) => uses.length > 0 && !backedUp.has(service));
}

/** Records the stack's deliberate stops, and returns the grace period that is running, if any. */
export function trackStops(
  { state, clock }: Dependencies,
  applied: Applied,
  index: ObservedIndex,
  graceMs: number,
): Grace | null {
  if (graceMs === 0) return null;
  const nowMs = clock.nowMs();
  const servers = listProjectContainers(index, applied.project).filter(
    ({ service }) => applied.roles[service] === 'running',
  );
  const known = state.stack.stopTimes.get(applied.stack) ?? {};
  const times = listStopTimes(servers, known, nowMs);
  // A container that was not inspected has another key, under which its period would start again.
  const isInspected = servers.every(({ detail }) => detail !== null);
  if (isInspected && JSON.stringify(times) !== JSON.stringify(known)) state.stack.stopTimes.put(applied.stack, times);
  const waiting = servers.flatMap((container) => {
    const untilMs = (times[getStopKey(container)] ?? Number.NEGATIVE_INFINITY) + graceMs;
    return untilMs > nowMs ? [{ service: container.service, untilMs }] : [];
  });
  if (waiting.length === 0) return null;
  return {
    services: new Set(waiting.map(({ service }) => service)),
    untilMs: Math.min(...waiting.map(({ untilMs }) => untilMs)),
  };
}
