// Compares the version of a stack that fails, is held by its rehearsal or was rolled back with the last good one.
// `windlass diff` cannot show that change, because it compares what should run with what runs.

import type { FieldChange } from '../../core/diff/change.ts';
import { diffFields } from '../../core/diff/fields.ts';
import type { MountedFilesDiff } from '../../core/diff/file-diff.ts';
import { ignoreFault } from '../../core/fault.ts';
import { listSettingChanges } from '../../core/plan/setting-changes.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import type { CommitSummary, RestoredVersion } from '../../core/state/revision.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { FailedChange } from '../../core/status/summary-facts.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import {
  findChangeId,
  findLastChange,
  formatImageChanges,
  isFleetInvalid,
} from '../../operations/source/last-change.ts';
import { findFirstRun, selectFailingVersions, type Version } from '../../operations/status/failing-versions.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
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
  /** `waiting` means that the change has not been tried, as when a hold keeps it out. */
  readonly state: FailedChange['state'] | 'waiting';
  /** The commits of the two versions. They are the same if a host file, a secret or an image made the difference. */
  readonly good: string;
  readonly failing: string;
  /** The commit that made the failing version. Null if the change came from outside git. */
  readonly commit: CommitSummary | null;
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

/** Each earlier change that is searched may cost a run of Compose. */
const MAX_CHANGES_SINCE_GOOD = 10;

/** Reads the stack at the last commit that had the good version. A commit that changes only settings is never deployed. */
async function readLastGood(
  ctx: OperationContext,
  stack: string,
  good: Version,
  { snapshot }: { readonly snapshot: FleetSnapshot },
): Promise<LoadedStack | undefined> {
  let revision: string | undefined = snapshot.revision.commit;
  for (let count = 0; count < MAX_CHANGES_SINCE_GOOD; count++) {
    const change = await findLastChange(ctx, snapshot.fleet, stack, revision);
    revision = change ? (await ctx.deps.source.commit(change.id).catch(ignoreFault))?.parents[0] : undefined;
    if (!revision) return undefined;
    if ((await ctx.versions.compare(stack, good.revision, revision)) === 'same')
      return (await ctx.versions.readFleet(revision)).fleet.stacks.get(stack);
  }
  return undefined;
}

/** Returns null if the stack does not fail, or has no earlier version. */
export async function findFailingChange(ctx: OperationContext, { stack }: StackInput): Promise<FailingChange | null> {
  await requireStack(ctx, stack);
  const selected = selectFailingVersions(ctx.deps, stack);
  if (!selected) return null;
  const { failed, waiting } = await readSummary(ctx, stack);
  // An update that was held before its deploy has not failed.
  if (!failed) return compareVersions(ctx, stack, ['waiting', selected[1], selected[2]], waiting?.commit ?? null);
  return compareVersions(ctx, stack, [failed.state, selected[1], selected[2]], failed.commit);
}

/** Compares the change that waits in git with the deployed version. Returns null if the stack lacks either. */
export async function findWaitingChange(ctx: OperationContext, { stack }: StackInput): Promise<FailingChange | null> {
  await requireStack(ctx, stack);
  const applied = ctx.deps.store.applied(stack);
  const { waiting } = await readSummary(ctx, stack);
  if (!applied || !waiting) return null;
  const deployed = { revision: applied.revision, digest: applied.desired.digest };
  // A change that was made while fleet.yaml was invalid can be resolved only at a later commit.
  const made = await ctx.versions.readFleet(waiting.commit.id).catch(ignoreFault);
  const newest = made && isFleetInvalid(made.fleet, stack) ? await readCurrentFleet(ctx) : null;
  const revision = newest?.revision.commit ?? waiting.commit.id;
  return compareVersions(ctx, stack, ['waiting', deployed, { revision }], waiting.commit);
}

async function compareVersions(
  parent: OperationContext,
  stack: string,
  [state, good, failing]: readonly [FailingChange['state'], Version, Version],
  commit: CommitSummary | null,
): Promise<FailingChange> {
  const ctx = parent.forStack(stack);
  const { deps } = ctx;
  const restored = findRestoredVersion(deps.state, good.revision);
  const known = {
    commit,
    ...(restored && { restored }),
    state,
    good: restored ? good.revision : await findChangeId(ctx, stack, good.revision),
    failing: commit?.id ?? (await findChangeId(ctx, stack, failing.revision)),
    run: failing.digest === undefined ? null : findFirstRun(deps, stack, failing),
    images: formatImageChanges(good.images ?? {}, failing.images ?? {}),
  };
  const before = await ctx.versions.readResolved(stack, good.revision);
  const after = await ctx.versions.readResolved(stack, failing.revision);
  if (!before || !after) return { ...known, services: null, settings: [], files: null };
  // Only the stored record knows the host files and secrets as they were when the good version was deployed.
  const applied = deps.store.applied(stack);
  const desired = applied && applied.desired.digest === good.digest ? applied.desired : before.resolved.desired;
  // A later commit may have changed only settings, which are no part of the change that is named.
  const named = commit && commit.id !== known.good ? await ctx.versions.readFleet(commit.id).catch(ignoreFault) : null;
  const changed = named?.fleet.stacks.get(stack) ?? after.stack;
  const { diffMountedFiles } = await import('../../operations/mounted-files/diff-files.ts');
  return {
    ...known,
    services: diffServices(desired, after.resolved.desired),
    settings: listSettingChanges((await readLastGood(ctx, stack, good, after)) ?? before.stack, changed),
    files: await diffMountedFiles(ctx, { ...after, name: stack, applied: { revision: good.revision, desired } }),
  };
}
