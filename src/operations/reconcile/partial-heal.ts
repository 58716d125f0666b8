// Plans the heals that cover only part of a stack: after a failed deploy, and while some of its containers are
// deliberately stopped. Each result is an evaluation whose diff is reduced to the changes to apply.

import type { Change } from '../../core/diff/change.ts';
import { isFinished, listProjectContainers } from '../../core/diff/containers.ts';
import { listLeavingWriters } from '../../core/diff/leaving-writers.ts';
import { isOneShot, replacesContainer, selectSafeRepairs } from '../../core/diff/safe-repairs.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import { listOwnPhases } from '../../core/hook/select-phases.ts';
import { findPinnedImage } from '../../core/images/pins.ts';
import { isSameDefinition } from '../../core/render/desired-digest.ts';
import { type Attempt, listStoppedServices } from '../../core/state/applied.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { listBackupStops } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import { areFilesWritten } from '../mounted-files/tracked-files.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

export function hasServerDown(
  deps: Dependencies,
  { name, applied, index }: Pick<EvaluatedStack, 'name' | 'applied' | 'index'>,
): boolean {
  if (!applied) return false;
  const stopped = listBackupStops(deps, name);
  const running = listProjectContainers(index, applied.project).filter(({ state }) => state === 'running');
  return applied.desired.services.some(
    ({ name, replicas }) =>
      applied.roles[name] === 'running' &&
      !stopped.has(name) &&
      running.filter(({ service }) => service === name).length < replicas,
  );
}

/** A service that needs a held one could only wait for it or fail, unless that one still runs. */
function listHeldServices({ stakes = [], resolved: { desired }, index }: EvaluatedStack): readonly string[] {
  const held = stakes.flatMap(({ services }) => services);
  if (held.length === 0) return [];
  const running = listProjectContainers(index, desired.project).filter(({ state }) => state === 'running');
  const down = held.filter((name) => !running.some(({ service }) => service === name));
  const waiting = desired.services.filter(({ dependsOn }) =>
    dependsOn.some(({ service, condition }) => down.includes(service) && condition !== 'service_started'),
  );
  return [...held, ...waiting.map(({ name }) => name)];
}

/** Keeps the safe repairs of all services but the `excluded` ones and those that the start check holds. */
export function planPartialHeal(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  excluded: ReadonlySet<string>,
  mayCreate: (service: DesiredService) => boolean = () => true,
): EvaluatedStack {
  const { applied, diff, images, index, resolved, stack } = evaluated;
  // A partial heal neither pulls images nor writes files.
  const hasInputs = (service: DesiredService): boolean => {
    // On Swarm, the nodes pull the images, and the files are configs.
    if (resolved.desired.swarm) return true;
    const pin = images.pins[service.name];
    const isAppliedImage = pin !== undefined && findPinnedImage(index, pin) !== undefined;
    return isAppliedImage && (service.mounts.length === 0 || areFilesWritten(ctx.deps, stack));
  };
  // A partial heal stops nothing, so it must not bring a service back beside the one that has taken over its data.
  const replaced = new Set(diff.changes.filter(replacesContainer).map(({ id }) => id));
  const containers = listProjectContainers(index, resolved.desired.project);
  const superseded = resolved.desired.services
    .filter((service) => listLeavingWriters(resolved.desired, containers, service).some(({ id }) => replaced.has(id)))
    .map(({ name }) => name);
  const changes = selectSafeRepairs({
    desired: resolved.desired,
    applied,
    changes: diff.changes,
    excluded: new Set([
      ...excluded,
      ...superseded,
      ...listHeldServices(evaluated),
      ...listStoppedServices(ctx.deps.store.attempt(evaluated.name)),
      ...listBackupStops(ctx.deps, evaluated.name, containers),
    ]),
    mayCreate: (service) => mayCreate(service) && hasInputs(service),
  });
  return { ...evaluated, diff: { ...diff, changes } };
}

/**
 * Plans the heal of the applied revision while a new secret or host file waits for its deploy. A stopped container is
 * started with the values that it has. A missing one can only get the new values, unless a deploy of those has failed.
 */
export function planHealBeforeNewValues(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  excluded: ReadonlySet<string>,
): EvaluatedStack {
  const { applied, attempt, diff, index, resolved } = evaluated;
  const findDeployed = (service: string): DesiredService | undefined =>
    applied?.desired.services.find(({ name }) => name === service);
  const stopped = listProjectContainers(index, resolved.desired.project).filter(({ state }) => state === 'exited');
  const changes = diff.changes.flatMap((change): Change[] => {
    if (change.repair !== 'recreate') return [change];
    const container = stopped.find(({ id }) => id === change.id);
    const { service, name, id } = change;
    const deployed = findDeployed(service);
    if (!container || !deployed || isFinished({ applied }, deployed, container, deployed)) return [];
    const detail = `exit code ${container.exitCode ?? '?'}`;
    return [{ repair: 'start', cause: 'stopped', service, name, id, detail, fields: [], argument: '', aliases: [] }];
  });
  const mayCreate = (service: DesiredService): boolean => {
    if (evaluated.stakes?.some(({ services }) => services.includes(service.name))) return false;
    const before = findDeployed(service.name);
    return isSameDefinition(before, service) || (before?.image === service.image && !attempt?.lastFault);
  };
  // The start check has judged the new values, which a stopped container does not get.
  const heal: EvaluatedStack = { ...evaluated, stakes: [], diff: { ...diff, situation: 'drift', changes } };
  return planPartialHeal(ctx, heal, excluded, mayCreate);
}

/**
 * Plans the heals of the servers that a failed deploy left running, each at the revision that its containers have.
 * `applied` and `newer` evaluate the applied revision and the one that cannot be deployed, where that is possible.
 */
export function planHealsAfterFailure(
  ctx: OperationContext,
  name: string,
  { applied, newer }: { readonly applied: EvaluatedStack | null; readonly newer: EvaluatedStack | null },
  excluded: ReadonlySet<string>,
): readonly EvaluatedStack[] {
  const attempt = ctx.deps.store.attempt(name);
  if (!attempt?.lastFault || attempt.operation === 'restore') return [];
  const failed = newer && isAttemptOf(attempt, newer) ? newer : null;
  const hasOneShotFailed = attempt.lastFault.code === 'ONE_SHOT_FAILED';
  const hasRunHooks = mayHaveRunPreHooks(attempt, failed);
  const heals: EvaluatedStack[] = [];
  if (applied?.diff.situation === 'drift' && !isAttemptOf(attempt, applied)) {
    // A missing server may be one that the deploy removed on purpose, unless the deploy stopped at its migration.
    const mayCreateAny = hasOneShotFailed && !applied.resolved.desired.swarm && !hasReplacedServer(applied);
    const isUnchanged = (before: DesiredService): boolean =>
      failed?.resolved.desired.services.some(
        (after) =>
          after.name === before.name &&
          isSameDefinition(before, after) &&
          isSameSwarmSpec(applied.resolved.desired, failed.resolved.desired, after.name) &&
          !failed.images.updates[after.name],
      ) ?? false;
    const changed = hasRunHooks ? applied.resolved.desired.services.filter((service) => !isUnchanged(service)) : [];
    const skipped = new Set([...excluded, ...changed.map(({ name }) => name)]);
    heals.push(planPartialHeal(ctx, applied, skipped, (service) => mayCreateAny || isUnchanged(service)));
  }
  // A database that was updated before the migration is started as it is, never downgraded. After any other failure,
  // the new containers are the likely cause, and wait for the retry.
  if (failed && hasOneShotFailed) {
    const handled = heals.flatMap(({ diff }) => diff.changes.map(({ service }) => service));
    heals.push(planPartialHeal(ctx, { ...failed, attempt }, new Set([...excluded, ...handled]), () => false));
  }
  return heals.filter(({ diff }) => diff.changes.length > 0);
}

/** Unlike the definition, the spec of a Swarm service covers its replicas, configs and secrets. */
export function isSameSwarmSpec(before: Desired, after: Desired, name: string): boolean {
  const describe = ({ swarm }: Desired): string =>
    JSON.stringify(swarm?.services.find(({ key }) => key === name) ?? null);
  return describe(before) === describe(after);
}

/** Pre hooks other than backups may have changed data that the old version of a service must not see. */
function mayHaveRunPreHooks(attempt: Attempt, failed: EvaluatedStack | null): boolean {
  // If the attempt owes a post or rollback phase although it has changed no container, then a pre hook has begun,
  // either in this attempt or in one that it replaced.
  const hasBegun = !attempt.touched && listOwedPhases(attempt).length > 0;
  if (!hasBegun && attempt.completedPhases.length === 0 && attempt.lastFault?.code !== 'HOOK_FAILED') return false;
  if (!failed) return true;
  const { before } = listOwnPhases(attempt.operation ?? 'update');
  return before.some((phase) =>
    renderPhaseActions(failed.stack, failed.snapshot, phase).actions.some(({ kind }) => kind !== 'backup'),
  );
}

function hasReplacedServer({ applied, diff, resolved }: EvaluatedStack): boolean {
  return resolved.desired.services.some(
    (service) =>
      !isOneShot(applied, service) &&
      diff.changes.some((change) => change.service === service.name && replacesContainer(change)),
  );
}
