// Tells whether a migration's database had only just started. The migration has then probably failed to connect, and
// is worth another try.

import { listDatabaseServers } from '../../core/databases/servers.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { isOneShot } from '../../core/diff/safe-repairs.ts';
import { listDependencies } from '../../core/diff/stages.ts';
import { listNeededServers, withDependsOn } from '../../core/hook/job-dependencies.ts';
import type { FailedCommand } from '../../core/hook/run-state.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Desired } from '../../core/state/desired.ts';
import { findService, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import { planKey } from '../../engine/cache.ts';
import type { StepContext } from '../../engine/step.ts';
import { findUsedDatabases } from '../links/database-uses.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';

/** A server that started longer than this before the failure has had its time. */
const STARTUP_MS = 60_000;

const settledStartsKey = planKey<readonly number[]>('settled-starts');

/**
 * Gives the servers that the backup before an update has restarted their time, if a migration follows. Otherwise the
 * backup alone would cause a failed migration to be repeated.
 */
export async function settleAfterBackup(
  run: DeployRun,
  { cache }: StepContext,
  { name, applied, resolved, stack }: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  const { clock, settings } = run.deps;
  const migrates =
    stack.hooks['pre_update']?.length || resolved.desired.services.some((one) => isOneShot(applied, one));
  if (!applied || !migrates) return;
  const servers = [
    ...listDatabaseServers(applied.desired, stack).map((server) => server.name),
    ...resolved.desired.services.flatMap(({ dependsOn }) => dependsOn.map(({ service }) => service)),
  ].filter((server) => applied.desired.services.some((one) => one.name === server && !one.hasHealthcheck));
  if (servers.length === 0) return;
  const index = await run.ctx.forStack(name).observer.observeStacks([applied.desired]);
  const starts = listStartTimes(index, applied.desired, servers).filter((atMs) => atMs >= run.startedAtMs);
  const waitMs = Math.min(Math.max(...starts) - clock.nowMs(), 0) + settings.settleMs;
  if (waitMs > 0) await clock.sleep(waitMs, signal);
  cache.set(settledStartsKey.at(name), starts);
}

/** `command` is set if the migration is a hook action and not a one-shot. */
export async function hasDatabaseJustStarted(
  run: DeployRun,
  evaluated: EvaluatedStack,
  { service, command }: { readonly service: string; readonly command: FailedCommand | null },
  { cache, signal }: StepContext,
): Promise<boolean> {
  const { applied, index, resolved, stack } = evaluated;
  if (!applied) return false;
  // A hook starts the servers that it has stopped once its command has failed.
  const untilMs = command?.commandEndedAtMs ?? Number.POSITIVE_INFINITY;
  const sinceMs = Math.min(untilMs, run.deps.clock.nowMs()) - STARTUP_MS;
  const desired = { ...resolved.desired, services: withDependsOn(resolved.desired, await resolved.project(signal)) };
  const needed = [...listNeededServers(desired, applied, service), ...(command?.startedServices ?? [])];
  const rules = listDependencies(desired, service).flatMap(({ dependsOn }) => dependsOn);
  const isAwaited = (server: string): boolean =>
    command
      ? needed.includes(server)
      : rules.some((rule) => rule.service === server && rule.condition === 'service_healthy');
  // The backup before an update may restart the database, whose healthcheck then shows that it is back.
  const isBack = (server: string): boolean =>
    isAwaited(server) &&
    listProjectContainers(index, desired.project).some(
      (one) => one.service === server && one.health === 'healthy' && one.createdAtMs <= applied.atMs,
    );
  const known = listDatabaseServers(desired, stack).map(({ name }) => name);
  const own = (known.length > 0 ? known : needed).filter(
    // A server that waits for the one-shot, as for `pg_upgrade`, is no server that the one-shot connects to.
    (server) => !isBack(server) && (command || !listDependencies(desired, server).some(({ name }) => name === service)),
  );
  const settled = cache.get(settledStartsKey.at(evaluated.name)) ?? [];
  const starts = listStartTimes(index, desired, own).filter((atMs) => !settled.includes(atMs));
  // The last deploy has seen its own servers settle.
  if (starts.some((atMs) => atMs >= Math.max(sinceMs, applied.atMs) && atMs <= untilMs)) return true;

  const used = await findUsedDatabases(run.ctx, applied, signal, evaluated);
  const required = listRequiredStacks(evaluated.dependencies.filter(({ kind }) => kind !== 'earlier-copy'));
  for (const name of new Set([...used.map(({ provider }) => provider), ...required])) {
    const provider = run.deps.store.applied(name)?.desired;
    if (!provider) continue;
    const databases = listDatabaseServers(provider, evaluated.snapshot.fleet.stacks.get(name));
    // A required stack without a known server may run any kind of database, unless the migration has one elsewhere.
    const servers = databases.length + known.length + used.length > 0 ? databases : provider.services;
    const observed = await run.ctx.forStack(name).observer.observeStacks([provider]);
    const names = servers.map((server) => server.name);
    if (listStartTimes(observed, provider, names).some((atMs) => atMs >= sinceMs)) return true;
  }
  return false;
}

function listStartTimes(index: ObservedIndex, desired: Desired, services: readonly string[]): readonly number[] {
  const { swarm } = index.observed;
  if (!desired.swarm || !swarm)
    return listProjectContainers(index, desired.project)
      .filter(({ service, state }) => services.includes(service) && state === 'running')
      .map(({ detail }) => Date.parse(detail?.startedAt ?? ''));
  return services
    .flatMap((name) => findService(swarm, desired.project, name) ?? [])
    .flatMap((service) => listLiveTasks(swarm, service))
    .map(({ CreatedAt }) => Date.parse(CreatedAt));
}
