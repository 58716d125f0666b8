// Backs up the databases that an update uses in other stacks, because its migrations change their rows.
import { listDatabaseServers } from '../../core/databases/servers.ts';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { sharesNetwork } from '../../core/state/service-fields.ts';
import { isOutOfReach } from '../../core/status/circumstance.ts';
import { attempts } from '../../state/attempts.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { runUnlessLocked } from '../databases/client-locks.ts';
import type { Dependencies } from '../dependencies.ts';
import { isCancelledBy, withActivity } from '../guards/with-activity.ts';
import { loadStackAtRevision } from '../hooks/load-revision.ts';
import { hasBackups, optsOut } from '../hooks/stack-safeguards.ts';
import { findDatabaseClients, findUsedDatabases } from '../links/database-uses.ts';
import { isFixOfOutage } from '../reconcile/outages.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack, ignoreUnresolved } from '../resolve/invalid-stack.ts';
import type { DeployRun } from './deploy-run.ts';
import { type BackupOutcome, shareBackup } from './shared-backups.ts';
import { warnOfSkippedBackup } from './update-backup.ts';

/** The share of a `backup` action's remaining time that the databases may use. A cancelled backup must end in the rest. */
const ACTION_TIME_SHARE = 0.75;

interface Options {
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  /** Set for a `backup` action. No failure of a database's backup fails the action. */
  readonly untilMs?: number | undefined;
}

export interface Provider {
  readonly name: string;
  readonly declared: LoadedStack | undefined;
}

/** Whether an earlier attempt has run hooks or replaced containers, so that the rows may be migrated already. */
export const hasBegunChanges = ({ attempt }: EvaluatedStack): boolean =>
  Boolean(attempt?.touched) || listOwedPhases(attempt).length > 0;

export const isDownOrHalfDeployed = (deps: Dependencies, update: EvaluatedStack): boolean =>
  isFixOfOutage(deps, update) || hasBegunChanges(update);

/** Lists the stacks with a database that the old or the new version uses, and that this update has not dealt with. */
export async function listDueProviders(
  { ctx, deps }: Pick<DeployRun, 'ctx' | 'deps'>,
  update: EvaluatedStack,
  signal: AbortSignal,
): Promise<readonly Provider[]> {
  const { store, state } = deps;
  if (!update.applied || deps.isCopy) return [];
  const uses = [
    ...(await findUsedDatabases(ctx, update.applied, signal, update)),
    ...(await findUsedDatabases(ctx, update.applied, signal)),
  ];
  const done = store.attempt(update.name)?.databaseBackups ?? {};
  const providers: Provider[] = [];
  for (const name of new Set(uses.map(({ provider }) => provider))) {
    const applied = store.applied(name);
    if (!applied || Object.hasOwn(done, name)) continue;
    const declared =
      update.snapshot.fleet.stacks.get(name) ??
      (await loadStackAtRevision(ctx, applied.revision, name).catch(ignoreUnresolved))?.stack;
    const needs = state.stack.backupNeeds.get(name);
    if (!needs || needs.hasData || needs.isOptedOut) providers.push({ name, declared });
  }
  return providers;
}

export const selectBackedUp = (
  { deps }: Pick<DeployRun, 'deps'>,
  providers: readonly Provider[],
): readonly Provider[] => providers.filter(({ declared }) => declared && hasBackups(deps.state, declared));

/** Backs the providers up, or warns. Throws if the update must wait for a backup that has failed. */
export async function backUpProviders(
  run: DeployRun,
  stack: string,
  providers: readonly Provider[],
  options: Options,
): Promise<void> {
  const { store } = run.deps;
  const update = run.stacks.get(stack)!;
  // The backup runs on the provider, where neither a rollback of this stack nor `stack cancel` would find it.
  const start = { slot: 'database-step', stack, kind: 'backup', trigger: 'hook' } as const;
  const flags = { isCancellable: true, isInTheWay: true, isPartOfDeploy: true };
  for (const provider of providers) {
    const outcome = await run.scheduler.pause(stack, () =>
      withActivity(run.deps, { ...start, ...flags }, options.signal, ({ signal }) =>
        backUpProvider(run, update, provider, { ...options, signal }),
      ),
    );
    if ('obstacle' in outcome) warnOfSkippedBackup(run.deps, update, provider.name, outcome.obstacle, options.note);
    const archive = 'archive' in outcome && !hasBegunChanges(update) ? outcome.archive : null;
    attempts(store, stack).recordDatabaseBackup(provider.name, archive);
  }
}

async function backUpProvider(
  run: DeployRun,
  update: EvaluatedStack,
  provider: Provider,
  { signal, note, untilMs }: Options,
): Promise<BackupOutcome> {
  const { clock } = run.deps;
  if (provider.declared && optsOut(provider.declared)) return { obstacle: 'it has `backup.schedule: never`' };
  const isFix = isDownOrHalfDeployed(run.deps, update);
  const limitMs = untilMs === undefined ? null : Math.max(0, Math.floor((untilMs - clock.nowMs()) * ACTION_TIME_SHARE));
  const limit = new AbortController();
  if (limitMs !== null)
    clock.sleep(limitMs, limit.signal).then(
      () => limit.abort(new Fault('CANCELLED', `the \`backup\` action of ${update.name} ran out of time`)),
      () => {},
    );
  try {
    const options = {
      note,
      untilMs: limitMs === null ? undefined : clock.nowMs() + limitMs,
      isUrgent: isFix,
      mustKeepServing: await mayServeOthers(run, update.name, provider, signal),
    };
    const watch = { update, provider: provider.name, isFix, signal: AbortSignal.any([signal, limit.signal]) };
    return await runUnlessLocked(run.ctx, watch, (signal) =>
      shareBackup(run, update, provider.name, { ...options, signal }),
    );
  } catch (error) {
    if (signal.aborted || isLeaseLost(error)) throw error;
    if (limit.signal.aborted) return { obstacle: 'the `timeout` of the `backup` action is too short for it' };
    if (!(error instanceof Fault || error instanceof InvalidStack)) throw error;
    const obstacle = getErrorMessage(error);
    if (isFix || untilMs !== undefined || isBackupImpossible(run, update, provider.name, error)) return { obstacle };
    throw toUpdateFault(provider.name, error);
  } finally {
    limit.abort();
  }
}

/** Other codes would be read as facts about the updated stack, such as an outage of its node or a failed service. */
function toUpdateFault(provider: string, error: Fault | InvalidStack): Fault {
  const code = error instanceof Fault && error.code === 'ARCHIVE_NO_SPACE' ? error.code : 'ARCHIVE_FAILED';
  const cure = isCancelledBy(error, 'operator')
    ? 'the next attempt of the update starts the backup again'
    : `the update needs this backup; check that \`windlass backup ${provider}\` works`;
  return new Fault(code, `cannot back up the database in ${provider} before the update: ${error.message}`, {
    data: { provider, cure },
    cause: error,
  });
}

/**
 * The fleet's `when-possible` also reaches stacks whose data no backup has ever been able to read. It must not hold all
 * of their updates. A stack that sets `safeUpdates` itself, or whose data has had a backup, is still held.
 */
export function isBackupImpossible(
  { deps }: DeployRun,
  { stack }: EvaluatedStack,
  owner: string,
  error: unknown,
): boolean {
  if (stack.safeUpdates !== 'with-backups' || !stack.acceptsInconclusive) return false;
  return error instanceof Fault && isOutOfReach(error.code) && deps.state.stack.lastBackups.get(owner) === null;
}

/** Whether anyone but the client could notice a stop of the provider. In doubt, it answers true. */
async function mayServeOthers(
  { ctx, deps }: DeployRun,
  client: string,
  { name, declared }: Provider,
  signal: AbortSignal,
): Promise<boolean> {
  const desired = deps.store.applied(name)?.desired;
  if (!desired) return true;
  const servers = listDatabaseServers(desired, declared);
  const hasApplication = desired.services.some((service) => !service.oneShot && !servers.includes(service));
  // Anyone can reach a published port or the host's network, and an external network may have unmanaged containers.
  const isExposed =
    servers.some(({ ports, networks }) => ports.length > 0 || networks.length === 0) ||
    desired.networks.some(({ external }) => external);
  const hasNeighbour = deps.store
    .allApplied()
    .filter((other) => other.stack !== name && other.stack !== client && !isTemporaryStack(deps.state, other))
    .some((other) =>
      other.desired.services.some((service) => servers.some((server) => sharesNetwork(service, server))),
    );
  if (hasApplication || isExposed || hasNeighbour) return true;
  return (await findDatabaseClients(ctx, name, signal)).some((use) => use.client !== client);
}
