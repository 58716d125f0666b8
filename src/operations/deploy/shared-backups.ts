// Lets the updates that start together share one backup of their database's stack, and finds a turn for that backup.
import { Fault } from '../../core/fault.ts';
import { listOtherActivities } from '../../state/activities.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { toActivityId } from '../../state/records/activity.ts';
import type { State } from '../../state/state.ts';
import { BLOCKING_STATES } from '../guards/blocking-states.ts';
import { isCancelledBy } from '../guards/with-activity.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';

const POLL_MS = 500;
/** The waiting update holds its own lease, which the work in its way may need. So the wait must end. */
const MAX_WAIT_MS = 30 * 60_000;
/** Applies if the provider's own update waits for a database too, which may be that of the waiting stack. */
const MAX_MUTUAL_WAIT_MS = 2 * 60_000;
/** The controller starts the updates of one commit one by one. Those within this time count as started together. */
const START_SPREAD_MS = 2 * 60_000;
/** A restore loses the writes since the backup, so an update whose rehearsal took longer than this gets a new one. */
const MAX_SHARED_AGE_MS = 30 * 60_000;

export type BackupOutcome = { readonly archive: string } | { readonly obstacle: string };

interface SharedBackup {
  readonly commit: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly clients: Set<string>;
  readonly outcome: BackupOutcome;
}

interface Options {
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  readonly untilMs: number | undefined;
  /** Set for a fix, which waits only for the updates of this process. */
  readonly isUrgent: boolean;
  readonly mustKeepServing: boolean;
}

/** The latest backup of each provider. It is not stored, because a new process only takes one backup more. */
const backupsByState = new WeakMap<State, Map<string, SharedBackup | 'running'>>();

export async function shareBackup(
  run: DeployRun,
  update: EvaluatedStack,
  provider: string,
  options: Options,
): Promise<BackupOutcome> {
  const { state, clock } = run.deps;
  const backups = backupsByState.get(state) ?? new Map<string, SharedBackup | 'running'>();
  backupsByState.set(state, backups);
  const wayOut = options.isUrgent ? `; to go on without this backup, run \`windlass stack cancel ${provider}\`` : '';
  options.note(`backing up the database in ${provider} before the update${wayOut}`);
  for (let refusedAtMs: number | undefined; ; await clock.sleep(POLL_MS, options.signal)) {
    const latest = backups.get(provider);
    if (latest === 'running' || run.scheduler.isDeploying(provider)) continue;
    if (latest && canShare(run, update, provider, latest)) {
      latest.clients.add(update.name);
      return latest.outcome;
    }
    backups.set(provider, 'running');
    try {
      const startedAtMs = clock.nowMs();
      const outcome = await run.scheduler.holdBack(provider, () => takeBackup(run, provider, options));
      const { commit } = update.snapshot.revision;
      backups.set(provider, {
        commit,
        startedAtMs,
        endedAtMs: clock.nowMs(),
        clients: new Set([update.name]),
        outcome,
      });
      return outcome;
    } catch (error) {
      backups.delete(provider);
      if (options.isUrgent || options.signal.aborted || !isBusy(error)) throw error;
      if (refusedAtMs === undefined) options.note(`waiting, because ${error.message}`);
      refusedAtMs ??= clock.nowMs();
      if (!isWorthWaiting(run, provider, refusedAtMs)) throw error;
    }
  }
}

function canShare(run: DeployRun, update: EvaluatedStack, provider: string, backup: SharedBackup): boolean {
  const { store, clock } = run.deps;
  if (backup.clients.has(update.name) || Math.abs(clock.nowMs() - backup.endedAtMs) > MAX_SHARED_AGE_MS) return false;
  const [restore] = store.runs({ stack: provider, operations: ['restore'], limit: 1 });
  if (restore && restore.startedAtMs > backup.startedAtMs) return false;
  const isSameRollout = run.controller !== undefined && backup.commit === update.snapshot.revision.commit;
  return isSameRollout ? run.startedAtMs <= backup.endedAtMs + START_SPREAD_MS : run.startedAtMs <= backup.startedAtMs;
}

async function takeBackup({ ctx, stacks }: DeployRun, provider: string, options: Options): Promise<BackupOutcome> {
  const { signal, untilMs, mustKeepServing } = options;
  try {
    const archive = await ctx.createArchive?.(provider, signal, untilMs, {
      isNested: stacks.has(provider),
      mustKeepServing,
    });
    if (!archive) throw new Error('this context cannot take a backup');
    return { archive };
  } catch (error) {
    if (error instanceof Fault && error.data['needsDowntime']) return { obstacle: error.message };
    throw error;
  }
}

const isBusy = (error: unknown): error is Fault =>
  error instanceof Fault && !isLeaseLost(error) && (error.code === 'LOCK_HELD' || isCancelledBy(error, 'remedy'));

function isWorthWaiting({ deps, stop }: DeployRun, stack: string, sinceMs: number): boolean {
  if (stop?.aborted) return false;
  // A restore of the server waits for the deploys of its clients.
  if (BLOCKING_STATES.restore(deps, { stack }) || BLOCKING_STATES.claim(deps, { stack })) return false;
  const backups = listOtherActivities(deps, stack).filter(({ kind }) => kind === 'backup');
  if (backups.some(({ id }) => id !== toActivityId(stack, 'database-step'))) return true;
  return deps.clock.nowMs() - sinceMs < (backups.length > 0 ? MAX_MUTUAL_WAIT_MS : MAX_WAIT_MS);
}
