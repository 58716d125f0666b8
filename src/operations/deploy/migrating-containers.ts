// Tells which new containers may be migrating data at their start. An image's healthcheck knows nothing of the size of
// the data, so it may call such a container unhealthy long before the migration has ended.

import { readAddresses } from '../../core/databases/addresses.ts';
import { listDatabaseServers } from '../../core/databases/servers.ts';
import type { Cause } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { listDependencies } from '../../core/diff/stages.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { hasField } from '../../core/state/service-fields.ts';
import { listContainerUses } from '../../core/storage/uses.ts';
import type { OperationContext } from '../context.ts';
import { findUsedDatabases } from '../links/database-uses.ts';
import { listHostNames, loadSettingTexts } from '../links/host-names.ts';
import { readHealthRecord } from '../reconcile/health-record.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';
import { buildAppliedRecord } from './steps/record.ts';

/** A database outside the fleet shows only in a connection string, or in a variable such as `DB_HOST`. */
const DATABASE_SETTING =
  /\b(?:postgres(?:ql)?|mysql2?|mariadb|mongodb|sqlserver)(?:\+\w+)?:\/\/|\bjdbc:|(?:db|database|pg|postgres(?:ql)?|mysql|mongo)_*(?:host(?:name)?|server|addr|ur[il]|dsn)(?:_file)?=./i;

/** The causes that show a change of the service itself, and not of something that the service is attached to. */
const OWN_CAUSES: ReadonlySet<Cause> = new Set([
  ...(['definition-changed', 'definition-foreign', 'build-changed', 'content-changed', 'resources-changed'] as const),
  ...(['image-moved', 'image-differs', 'service-removed', 'scaled-down', 'leftover'] as const),
]);

/** Whether the user wrote the healthcheck. A rehearsal or restore runs a bundled app from files of a synthetic commit. */
export function hasOwnHealthcheck(
  { deps }: OperationContext,
  evaluated: EvaluatedStack,
  service: DesiredService,
): boolean {
  const { layout } = evaluated.stack;
  if (!hasField(service, /^healthcheck\.test/)) return false;
  if (layout.kind !== 'app' || !(`${layout.app.name}/app.yaml` in deps.settings.bundled)) return true;
  return layout.app.origin === 'fleet' && !deps.state.archive.syntheticCommits.get(evaluated.snapshot.revision.commit);
}

/** Whether the container has data or uses a database, and has a healthcheck of its image or of a bundled app. */
export async function canMigrate(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  container: ObservedContainer,
  signal: AbortSignal,
): Promise<boolean> {
  const {
    stack,
    index,
    resolved: { desired },
  } = evaluated;
  const service = desired.services.find(({ name }) => name === container.service);
  if (!service || container.state !== 'running' || container.health === 'none') return false;
  if (service.oneShot || hasOwnHealthcheck(ctx, evaluated, service)) return false;
  const isFromGit = (target: string): boolean => service.mounts.some((mount) => mount.target === target);
  const uses = listContainerUses([container], index, { node: stack.node });
  if (uses.some(({ isWritable, target }) => isWritable && !isFromGit(target))) return true;
  const servers = listDatabaseServers(desired, stack);
  if (listDependencies(desired, service.name).some((other) => servers.includes(other))) return true;
  const texts = await loadSettingTexts(ctx, evaluated, service.name);
  if (texts.some((text) => DATABASE_SETTING.test(text))) return true;
  const { words } = readAddresses(texts);
  if (servers.some((server) => listHostNames(desired, server).some((name) => words.has(name)))) return true;
  const used = await findUsedDatabases(ctx, buildAppliedRecord(ctx, evaluated, {}), signal, evaluated);
  return used.some(({ services }) => services.includes(service.name));
}

/**
 * Lists the containers that can migrate, that this deploy or an unfinished one has started, and that this deploy keeps.
 * A container that lacks a dependency is left out if the deploy is about to repair that dependency.
 */
export async function listNewMigrators(
  run: DeployRun,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<readonly ObservedContainer[]> {
  const {
    name,
    applied,
    diff,
    index,
    resolved: { desired },
  } = evaluated;
  // A heal starts only the version that has already run on the data, and is never rolled back.
  if (run.deps.store.attempt(name)?.operation === 'heal') return [];
  const { unproven } = readHealthRecord(run.deps, name);
  const runtime = run.ctx.runtimeFor(evaluated.stack);
  const isRepaired = (service: string): boolean =>
    diff.changes.some((change) => change.service === service) && runtime.assessService(evaluated, service) === 'down';
  const found: ObservedContainer[] = [];
  for (const container of listProjectContainers(index, desired.project)) {
    const { id, service } = container;
    if (applied && !unproven?.[service] && wasRunning(run, name, container)) continue;
    if (diff.changes.some((change) => change.id === id && OWN_CAUSES.has(change.cause))) continue;
    if (listDependencies(desired, service).some((other) => other.name !== service && isRepaired(other.name))) continue;
    if (await canMigrate(run.ctx, evaluated, container, signal)) found.push(container);
  }
  return found;
}

/** Whether the container already ran when the deploy was planned. */
export const wasRunning = (run: DeployRun, stack: string, { id }: ObservedContainer): boolean =>
  run.stacks.get(stack)!.index.observed.containers.some((other) => other.id === id && other.state === 'running');
