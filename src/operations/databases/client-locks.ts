// Ends the backup of a database's stack if its dump waits for a lock that only the update of a client will release.
import { listDatabases } from '../../core/databases/declared.ts';
import type { Database } from '../../core/databases/recipes.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import type { OperationContext } from '../context.ts';
import { repeatDuring } from '../repeat-during.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { locateServer } from './find-server.ts';

const POLL_MS = 5_000;
/** An ordinary lock is released before this many checks in a row have seen it. */
const MAX_SIGHTINGS = 3;

export interface LockWatch {
  readonly update: EvaluatedStack;
  readonly provider: string;
  /** Set if the updated stack is down or half deployed. Its lock then counts even while its holder is working. */
  readonly isFix: boolean;
  readonly signal: AbortSignal;
}

/** Runs `backUp`, and returns an obstacle instead of its result if a lock of the updated stack blocks the dump. */
export async function runUnlessLocked<T>(
  ctx: OperationContext,
  watch: LockWatch,
  backUp: (signal: AbortSignal) => Promise<T>,
): Promise<T | { readonly obstacle: string }> {
  const { update, provider, signal } = watch;
  const desired = ctx.deps.store.applied(provider)?.desired;
  const declared = update.snapshot.fleet.stacks.get(provider);
  const databases = declared && provider !== update.name ? listDatabases(declared) : [];
  if (!desired || databases.length === 0) return backUp(signal);
  const obstacle = `its dump waits for a lock that ${update.name} holds`;
  const locked = new AbortController();
  let sightings = 0;
  const check = async (ended: AbortSignal): Promise<void> => {
    const answers = databases.map((database) => isBlocked(ctx, watch, desired, database, ended).catch(ignoreFault));
    sightings = (await Promise.all(answers)).includes(true) ? sightings + 1 : 0;
    if (sightings >= MAX_SIGHTINGS) locked.abort(new Fault('CANCELLED', obstacle));
  };
  try {
    return await repeatDuring(ctx.deps.clock, POLL_MS, check, () => backUp(AbortSignal.any([signal, locked.signal])));
  } catch (error) {
    if (signal.aborted || !locked.signal.aborted) throw error;
    return { obstacle };
  }
}

async function isBlocked(
  ctx: OperationContext,
  { update, provider, isFix }: LockWatch,
  desired: Desired,
  database: Database,
  signal: AbortSignal,
): Promise<boolean> {
  const live = await locateServer(ctx.forStack(provider), desired, database, signal);
  const holders = ((await live?.server.listLockHolders()) ?? []).filter(({ isIdle }) => isIdle || isFix);
  if (!live || holders.length === 0) return false;
  const { containers } = await live.ctx.deps.engine.observe({ inspect: 'known', signal });
  // A connection pool beside the server, a published port and Swarm's load balancer hide the client's address. So a
  // lock counts as the client's unless its address is known to be another's.
  const isForeign = ({ id, project, labels }: ObservedContainer): boolean =>
    id === live.server.containerId ||
    ![update.resolved.desired.project, desired.project].includes(labels[NAMESPACE_LABEL] ?? project);
  const foreign = containers.filter(isForeign).flatMap(({ networks }) => networks.flatMap(({ ips = [] }) => ips));
  return holders.some(({ address }) => !['localhost', '127.0.0.1', '::1', ...foreign].includes(address));
}
