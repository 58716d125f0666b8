// By hand: start, stop and restart of a whole stack by a person. Operations without hooks; the lease keeps the controller out meanwhile.

import { hasComposeHooks, projectContainers } from '../core/diff/containers.ts';
import { asFault, Fault } from '../core/fault.ts';
import { neverDeployed } from '../core/spec/unknown-stack.ts';
import type { Applied } from '../core/state/applied.ts';
import type { ObservedContainer } from '../core/state/observed.ts';
import { inStartOrder } from '../core/state/start-order.ts';
import type { UpInput } from '../ports/runtime.ts';
import { throughRest, wake } from './archive/quiesce.ts';
import { unfinishedRestores } from './archive/restore.ts';
import { isOnRecord } from './gone.ts';
import { takeUpHooks } from './hooks/resume-interrupted.ts';
import { holdLeases } from './leases.ts';
import { withCounts } from './with-counts.ts';
import type { Workbench } from './workbench.ts';

export type ByHand = 'start' | 'stop' | 'restart';

export interface DoneByHand {
  /** Names of the containers it acted on. */
  readonly containers: readonly string[];
  /** Why what Compose runs after a start and before a stop of them was not run; null = it was, or none is declared. */
  readonly unhooked: string | null;
}

/** One-shots that completed are not started again. A stop is remembered before its first container stops, so that nothing heals it, and
 * forgotten when all were started. Each service has as many containers afterwards as before, also where that is not what git says. */
export async function byHand(bench: Workbench, stack: string, act: ByHand, signal: AbortSignal): Promise<DoneByHand> {
  const { house, look } = bench;
  const restoring = unfinishedRestores(house).find(({ plan }) => plan.target === stack);
  if (restoring) throw new Fault('LOCK_HELD', `the restore ${restoring.id} of ${stack} is not finished`);
  // A project of that name may be somebody else's.
  if (!isOnRecord(house.store, stack)) throw neverDeployed(stack);
  const leases = holdLeases(house, [stack], undefined, { first: true });
  try {
    await takeUpHooks(bench, [stack], { signal });
    await wake(bench, stack, signal);
    const applied = house.store.applied(stack);
    const index = await look.fresh('known');
    const containers = ordered(projectContainers(index, applied?.project ?? stack), applied, act);
    if (containers.length === 0) throw new Fault('NOT_FOUND', `stack ${stack} has no containers`);
    const compose = await composeOf(bench, applied, signal);
    if (act === 'stop')
      house.store.putHold(stack, {
        kind: 'stopped',
        reason: 'stopped by a person',
        sinceMs: house.clock.nowMs(),
        untilMs: 0,
        service: '',
      });
    const done: string[] = [];
    const hooked = new Set<string>();
    for (const one of containers) {
      if (!concerns(act, one, applied?.roles[one.service] === 'completed')) continue;
      signal.throwIfAborted();
      if (compose.up === null || !compose.hooked.has(one.service)) await house.runtime[act](one.id, signal);
      else if (!hooked.has(one.service)) {
        hooked.add(one.service);
        // What Compose did not make it does not count.
        const all = containers.filter(({ service, configHash }) => service === one.service && configHash !== '');
        const model = withCounts(compose.up.model, new Map([[one.service, all.length]]));
        const up = { ...compose.up, model, services: [one.service] };
        const start = () => house.runtime.up({ ...up, forceRecreate: false, noRecreate: true });
        const restart = () => house.runtime.stopServices(up).then(start);
        if (act === 'stop') await house.runtime.stopServices(up);
        else if (act === 'start') await start();
        else {
          const running = all.filter((each) => concerns(act, each, false)).map(({ id }) => id);
          await throughRest(bench, stack, running, restart);
        }
      }
      done.push(one.name);
    }
    if (act === 'start') house.store.deleteHold(stack, 'stopped', '');
    const unhooked = containers.some((one) => done.includes(one.name) && compose.hooked.has(one.service));
    return { containers: done, unhooked: unhooked ? compose.unread : null };
  } finally {
    leases.release();
  }
}

/** What shares the namespaces of another one can only start after it, and is stopped before it. */
function ordered(
  containers: readonly ObservedContainer[],
  applied: Applied | null,
  act: ByHand,
): readonly ObservedContainer[] {
  const names = inStartOrder(applied?.desired.services ?? []).map((service) => service.name);
  const sorted = [...containers].sort((a, b) => names.indexOf(a.service) - names.indexOf(b.service));
  return act === 'stop' ? sorted.reverse() : sorted;
}

interface ThroughCompose {
  /** Services in which Compose runs what they declare after a start and before a stop. */
  readonly hooked: ReadonlySet<string>;
  /** Null where nothing is to go through Compose, or cannot. */
  readonly up: Omit<UpInput, 'services' | 'forceRecreate'> | null;
  /** Why it cannot. A person can stop and start a stack all the same, without that. */
  readonly unread: string | null;
}

async function composeOf(bench: Workbench, applied: Applied | null, signal: AbortSignal): Promise<ThroughCompose> {
  const hooked = new Set(applied?.desired.services.filter(hasComposeHooks).map((service) => service.name));
  if (!applied || hooked.size === 0) return { hooked, up: null, unread: null };
  const unread = (why: string): ThroughCompose => ({ hooked, up: null, unread: why });
  const commit = applied.revision.slice(0, 12);
  try {
    const at = await bench.reader.read(applied.revision);
    const loaded = at.fleet.stacks.get(applied.stack);
    if (!loaded) return unread(`commit ${commit}, which was deployed, holds no readable stack ${applied.stack}`);
    const resolved = await bench.resolver.resolve(loaded, at, signal);
    if (resolved.desired.digest !== applied.desired.digest)
      return unread(`commit ${commit} is read otherwise now than when it was deployed; the next deploy mends that`);
    const { project, projectDir } = resolved.desired;
    return { hooked, up: { project, projectDir, model: await resolved.model(signal), signal }, unread: null };
  } catch (error) {
    signal.throwIfAborted();
    const said = bench.house.redact(asFault(error, 'COMPOSE_FAILED').message);
    return unread(`what was deployed cannot be read any more: ${said}`);
  }
}

function concerns(act: ByHand, one: ObservedContainer, completed: boolean): boolean {
  if (act === 'start') return (one.state === 'exited' || one.state === 'created') && !completed;
  return one.state === 'running' || one.state === 'restarting';
}
