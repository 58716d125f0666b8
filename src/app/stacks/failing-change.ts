// Compares the version of a stack that fails, is held by its rehearsal or was rolled back with the last good one.
// `windlass diff` cannot show that change, because it compares what should run with what runs.
import type { FieldChange } from '../../core/diff/change.ts';
import { diffFields } from '../../core/diff/fields.ts';
import type { MountedFilesDiff } from '../../core/diff/file-diff.ts';
import { ignoreFault } from '../../core/fault.ts';
import { listSettingChanges } from '../../core/plan/setting-changes.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import type { ImagePins } from '../../core/state/image-pin.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { isServiceFailure } from '../../core/status/next-step.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { listDeployedVersions } from '../../operations/reconcile/list-versions.ts';
import { isRolledBack, readRollback } from '../../operations/reconcile/wanted-version.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { findLastChange, formatImageChanges } from '../../operations/source/last-change.ts';
import { findRestoredVersion } from '../../state/restored-revisions.ts';
import type { StackInput } from '../call.ts';
import { requireStack } from './lookup.ts';

export interface ServiceDifference {
  readonly service: string;
  readonly change: 'added' | 'modified' | 'removed';
  readonly fields: readonly FieldChange[];
  /** The mount targets and the build context whose content differs. */
  readonly contents: readonly string[];
}

export interface FailingChange {
  /** `deployed` means that the deploy succeeded and a service has failed since, perhaps for another reason. */
  readonly state: 'undeployed' | 'rolled-back' | 'deployed';
  /** The commits of the two versions. They are the same if a host file, a secret or an image made the difference. */
  readonly good: string;
  readonly failing: string;
  /** Set if the good version is that of a restore. `good` is then no commit of the repository. */
  readonly restored?: RestoredVersion;
  /** The first run that deployed the failing version, or tried to. */
  readonly run: RunRecord | null;
  /** Null if a version cannot be resolved now. A version that is not deployed gets today's host files and secrets. */
  readonly services: readonly ServiceDifference[] | null;
  /** The changes to hooks, jobs and the other settings of stack.yaml. */
  readonly settings: readonly FieldChange[];
  readonly images: readonly string[];
  readonly files: MountedFilesDiff | null;
}

interface Version {
  readonly revision: string;
  readonly digest?: string | undefined;
  readonly images?: ImagePins | undefined;
}

/** Returns the good version and then the failing one, from the stored state alone. */
function selectFailingVersions(deps: Dependencies, stack: string): [FailingChange['state'], Version, Version] | null {
  const applied = deps.store.applied(stack);
  const attempt = deps.store.attempt(stack);
  if (!applied || attempt?.operation === 'restore') return null;
  const [, older] = listDeployedVersions(deps, stack);
  const deployed = { ...applied, digest: applied.desired.digest };
  // A rolled back stack gets a new host file or secret by a heal, so that no hooks run.
  const isRepair = attempt?.operation === 'heal' && (attempt.digest === deployed.digest || !readRollback(deps, stack));
  if (attempt && !isRepair && attempt.operation !== 'rollback') {
    // A retry starts without a fault.
    const hasFailed = attempt.lastFault !== null || attempt.count > 1;
    return hasFailed ? ['undeployed', deployed, { ...attempt, images: attempt.imageUpdates }] : null;
  }
  const rollback = isRolledBack(deps, stack) ? readRollback(deps, stack) : null;
  if (rollback) {
    const { instead, images, from = rollback.revision, digest } = rollback;
    const left = [deployed, deps.state.stack.previous.get(stack)].find((version) => version?.digest === digest);
    const good = instead === applied.revision ? deployed : { revision: instead, images };
    return ['rolled-back', good, { revision: from, digest, images: attempt?.imageUpdates ?? left?.images }];
  }
  const isFailing = deps.store.conditions(stack).some(({ reason }) => isServiceFailure(reason));
  return isFailing && older && !findRestoredVersion(deps.state, applied.revision)
    ? ['deployed', older, deployed]
    : null;
}

function diffServices(before: Desired, after: Desired): readonly ServiceDifference[] {
  const listContents = (service: DesiredService | undefined) =>
    new Map([
      ...(service?.mounts ?? []).map(({ target, digest }) => [target, digest] as const),
      ['the build context', service?.build?.digest],
    ]);
  return [...new Set([...before.services, ...after.services].map(({ name }) => name))].flatMap((service) => {
    const [old, next] = [before, after].map(({ services }) => services.find(({ name }) => name === service));
    const fields = diffFields(old ?? { fields: {} }, next ?? { fields: {} });
    if (old && next && old.replicas !== next.replicas)
      fields.push({ path: 'deploy.replicas', before: String(old.replicas), after: String(next.replicas) });
    const oldContents = listContents(old);
    const contents = [...listContents(next)].flatMap(([name, digest]) =>
      digest === oldContents.get(name) ? [] : name,
    );
    const change = !old ? 'added' : next ? 'modified' : 'removed';
    return fields.length + contents.length === 0 ? [] : { service, change, fields, contents };
  });
}

function findFirstRun({ store }: Dependencies, stack: string, { digest }: Version): RunRecord | null {
  const deploys = store.runs({ stack, operations: ['deploy'] });
  const newest = deploys.findIndex((run) => run.digest === digest);
  if (newest < 0) return null;
  const earlier = deploys.findIndex(
    (run, index) => index > newest && (run.digest !== digest || run.outcome === 'succeeded'),
  );
  return deploys.at(earlier < 0 ? -1 : earlier - 1) ?? null;
}

/** Returns what started the deploy of the failing version, or null if there are no two versions to compare. */
export function findFailingDeploy(deps: Dependencies, stack: string): Pick<RunRecord, 'causes'> | null {
  const [, , failing] = selectFailingVersions(deps, stack) ?? [];
  return failing ? (findFirstRun(deps, stack, failing) ?? {}) : null;
}

/** Reads the stack as it was just before the failing commit. A commit that changes only settings is never deployed. */
async function readLastGood(
  ctx: OperationContext,
  stack: string,
  good: Version,
  { snapshot }: { readonly snapshot: FleetSnapshot },
) {
  const change = await findLastChange(ctx, snapshot.fleet, stack, snapshot.revision.commit);
  const parent = change && (await ctx.deps.source.commit(change.id).catch(ignoreFault))?.parents[0];
  if (!parent || (await ctx.versions.compare(stack, good.revision, parent)) !== 'same') return undefined;
  return (await ctx.versions.readFleet(parent)).fleet.stacks.get(stack);
}

/** Returns null if the stack does not fail, or has no earlier version. */
export async function findFailingChange(
  parent: OperationContext,
  { stack }: StackInput,
): Promise<FailingChange | null> {
  await requireStack(parent, stack);
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const selected = selectFailingVersions(deps, stack);
  if (!selected) return null;
  const [state, good, failing] = selected;
  const restored = findRestoredVersion(deps.state, good.revision);
  const known = {
    ...(restored && { restored }),
    state,
    good: good.revision,
    failing: failing.revision,
    run: findFirstRun(deps, stack, failing),
    images: formatImageChanges(good.images ?? {}, failing.images ?? {}),
  };
  const before = await ctx.versions.readResolved(stack, good.revision);
  const after = await ctx.versions.readResolved(stack, failing.revision);
  if (!before || !after) return { ...known, services: null, settings: [], files: null };
  // Only the stored record knows the host files and secrets as they were when the good version was deployed.
  const applied = deps.store.applied(stack);
  const desired = applied && applied.desired.digest === good.digest ? applied.desired : before.resolved.desired;
  const { diffMountedFiles } = await import('../../operations/mounted-files/diff-files.ts');
  return {
    ...known,
    services: diffServices(desired, after.resolved.desired),
    settings: listSettingChanges((await readLastGood(ctx, stack, good, after)) ?? before.stack, after.stack),
    files: await diffMountedFiles(ctx, { ...after, name: stack, applied: { revision: good.revision, desired } }),
  };
}
