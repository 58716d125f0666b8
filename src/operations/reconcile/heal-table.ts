// Has one row for each situation in which only part of a stack can be healed. A row says at which revision, which
// services are excluded, and which missing containers may be created. `deploy/run-heal.ts` carries the rows out.

import type { Change } from '../../core/diff/change.ts';
import { isFinished, listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { findAppliedRole } from '../../core/diff/one-shots.ts';
import { listRecreatedNetworks } from '../../core/diff/rollouts.ts';
import { isOneShot, replacesContainer } from '../../core/diff/safe-repairs.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import { isHookWorking, listScaledServices } from '../../core/hook/running-hooks.ts';
import { listOwnPhases } from '../../core/hook/select-phases.ts';
import { isSameDefinition } from '../../core/render/desired-digest.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import type { Desired, DesiredService, MountedContent } from '../../core/state/desired.ts';
import { isStoppedDeliberately } from '../../core/status/stop-grace.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { failedBeforeHooks } from './effective-revision.ts';

/** What the caller of a heal has observed. */
export interface HealTarget {
  readonly name: string;
  readonly index: ObservedIndex;
  /** The revision that the caller works on, if it could be evaluated. */
  readonly wanted?: EvaluatedStack | null;
  /** The changes that the caller is making, or has failed to make. Their services are left alone. */
  readonly ownChanges?: readonly Change[];
}

export interface HealFacts extends HealTarget {
  readonly applied: Applied | null;
  readonly attempt: Attempt | null;
  readonly hooks: readonly HookState[];
  readonly isHalfDeployed: boolean;
  readonly hasServerDown: boolean;
  /** The evaluation of the applied revision, if the row asks for it and it is possible. */
  readonly deployed?: EvaluatedStack | null;
}

interface HealScope {
  readonly revision: EvaluatedStack;
  readonly excluded: readonly string[];
  readonly mayCreate: (service: DesiredService) => boolean;
}

export interface HealRow {
  readonly revision: 'wanted' | 'applied' | 'both';
  /** Checked before the applied revision is evaluated, which is costly, and again afterwards. */
  readonly isDue?: (facts: HealFacts) => boolean;
  /** Whether there is anything to do at the evaluated revision. */
  readonly applies?: (evaluated: EvaluatedStack, facts: HealFacts) => boolean;
  /** A service that one scope repairs is excluded from the next. */
  readonly select: (evaluated: EvaluatedStack, facts: HealFacts) => readonly HealScope[];
}

const DURING_SAFEGUARD = {
  revision: 'applied',
  // Swarm restarts its tasks by itself.
  isDue: ({ applied, hasServerDown, isHalfDeployed }) => hasServerDown && !applied?.desired.swarm && !isHalfDeployed,
} as const satisfies Partial<HealRow>;

export const HEALS = {
  /** A backup, a job, a grace period, the start check or the backoff of a failed heal keeps some services out. */
  besideOtherWork: { revision: 'wanted', select: selectAll },
  /** Another process may already have recorded the update as an unfinished deploy, but has changed no container yet. */
  besideRehearsal: {
    revision: 'applied',
    isDue: ({ isHalfDeployed }) => !isHalfDeployed,
    applies: ({ diff }) => diff.situation === 'drift',
    select: selectAll,
  },
  /** Each server that the deploy left running is healed at the revision that its containers have. */
  afterFailedDeploy: {
    revision: 'both',
    isDue: ({ attempt }) => Boolean(attempt?.lastFault),
    select: (_, facts) => selectAfterFailure(facts),
  },
  /** The applied revision now resolves to another secret or host file, whose deploy has to wait. */
  beforeNewValues: {
    revision: 'applied',
    isDue: ({ applied, attempt, hasServerDown }) =>
      hasServerDown && !applied?.desired.swarm && (!attempt || failedBeforeHooks(attempt)),
    applies: ({ resolved }, { applied }) => resolved.desired.digest !== applied?.desired.digest,
    select: selectBeforeNewValues,
  },
  /** A long step of a deploy runs, or a hook of an interrupted one. */
  duringStep: { revision: 'wanted', select: selectUnchanged },
  /** No container has been replaced yet, so even the services that the commit changes are healed. */
  duringRehearsal: {
    ...DURING_SAFEGUARD,
    select: (deployed, facts) => selectUnchanged({ ...deployed, attempt: null }, facts),
  },
  /** By the backup step, the new files are already written. An old service must not start with changed ones. */
  duringUpdateBackup: {
    ...DURING_SAFEGUARD,
    select: (deployed, facts) => selectUnchanged({ ...deployed, attempt: null }, facts, listRemounted(facts)),
  },
} as const satisfies Record<string, HealRow>;

function selectAll(evaluated: EvaluatedStack, { attempt }: HealFacts): readonly HealScope[] {
  return [{ revision: { ...evaluated, attempt }, excluded: [], mayCreate: () => true }];
}

/** Selects the servers that `evaluated` leaves as they were applied, and that no hook has stopped. */
function selectUnchanged(
  evaluated: EvaluatedStack,
  { hooks }: HealFacts,
  remounted: readonly string[] = [],
): readonly HealScope[] {
  const { applied, images, index, diff } = evaluated;
  const { desired } = evaluated.resolved;
  if (!applied) return [];
  const changed = desired.services.filter(
    (service) =>
      findAppliedRole({ applied, desired }, service) !== 'running' ||
      !isSameSwarmSpec(applied.desired, desired, service.name) ||
      images.updates[service.name],
  );
  // A hook's job may have stopped a service in order to work on its data.
  const containers = listProjectContainers(index, desired.project);
  const stopped = hooks.some(isHookWorking) ? containers.filter(isStoppedDeliberately) : [];
  const excluded = [
    ...remounted,
    ...changed.map(({ name }) => name),
    ...stopped.map(({ service }) => service),
    ...hooks.flatMap(listScaledServices),
  ];
  // Compose would replace a changed network along with the container.
  const mayCreate = (): boolean => listRecreatedNetworks({ desired, index }).size === 0;
  return [{ revision: { ...evaluated, diff: { ...diff, situation: 'drift' } }, excluded, mayCreate }];
}

/** Lists the applied services that mount a file which the wanted revision changes or drops. */
function listRemounted({ wanted }: HealFacts): readonly string[] {
  const written = wanted?.resolved.desired.services.flatMap(({ mounts }) => mounts) ?? [];
  const isChanged = ({ source, digest }: MountedContent): boolean =>
    !written.some((mount) => mount.source === source && mount.digest === digest);
  return wanted?.applied?.desired.services.filter(({ mounts }) => mounts.some(isChanged)).map(({ name }) => name) ?? [];
}

/**
 * A stopped container is started with the values that it has. A missing one can only get the new values, unless a
 * deploy of those has failed.
 */
function selectBeforeNewValues(evaluated: EvaluatedStack, { attempt }: HealFacts): readonly HealScope[] {
  const { applied, diff, index, resolved } = evaluated;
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
  const revision: EvaluatedStack = {
    ...evaluated,
    attempt,
    stakes: [],
    diff: { ...diff, situation: 'drift', changes },
  };
  return [{ revision, excluded: [], mayCreate }];
}

function selectAfterFailure({ attempt, deployed, wanted }: HealFacts): readonly HealScope[] {
  if (!attempt?.lastFault || attempt.operation === 'restore') return [];
  const failed = wanted && isAttemptOf(attempt, wanted) ? wanted : null;
  const hasOneShotFailed = attempt.lastFault.code === 'ONE_SHOT_FAILED';
  const scopes: HealScope[] = [];
  if (deployed?.diff.situation === 'drift' && !isAttemptOf(attempt, deployed)) {
    const { desired } = deployed.resolved;
    // A missing server may be one that the deploy removed on purpose, unless the deploy stopped at its migration.
    const mayCreateAny = hasOneShotFailed && !desired.swarm && !hasReplacedServer(deployed);
    const isUnchanged = (before: DesiredService): boolean =>
      failed?.resolved.desired.services.some(
        (after) =>
          after.name === before.name &&
          isSameDefinition(before, after) &&
          isSameSwarmSpec(desired, failed.resolved.desired, after.name) &&
          !failed.images.updates[after.name],
      ) ?? false;
    const changed = desired.services.filter((service) => !isUnchanged(service)).map(({ name }) => name);
    const excluded = mayHaveRunPreHooks(attempt, failed) ? changed : [];
    scopes.push({ revision: deployed, excluded, mayCreate: (service) => mayCreateAny || isUnchanged(service) });
  }
  // A database that was updated before the migration is started as it is, never downgraded. After any other failure,
  // the new containers are the likely cause, and wait for the retry.
  if (failed && hasOneShotFailed)
    scopes.push({ revision: { ...failed, attempt }, excluded: [], mayCreate: () => false });
  return scopes;
}

/** Unlike the definition, the spec of a Swarm service covers its replicas, configs and secrets. */
function isSameSwarmSpec(before: Desired, after: Desired, name: string): boolean {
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
  const { before } = listOwnPhases(attempt.operation);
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
