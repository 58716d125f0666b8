// Finds out what became of each stack that a merged pull request changed.

import { isHookChange, listSettingChanges } from '../../core/plan/setting-changes.ts';
import { filterAffected, isDeclared, listDeclared } from '../../core/preview/changed-stacks.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Condition, Reason } from '../../core/status/condition.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { listInventory } from '../../state/inventory.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { digestInputs } from '../reconcile/stack-versions.ts';
import { readRollback } from '../reconcile/wanted-version.ts';

const MAX_RUNS = 100;
const MAX_SEARCHED_COMMITS = 100;
/** Comparing a stack costs two calls of Compose. Stacks beyond this limit count as changed. */
const MAX_COMPARED_STACKS = 100;
/** The settings whose change can release a deploy that has been waiting. Changing one counts as changing the stack. */
const GATE_SETTING = /^(?:suspend|adopt|onDataLeft|safeUpdates)/;

const WAITING_REASONS: readonly Reason[] = [
  'DependencyNotReady',
  'OutsideWindow',
  'WaitingForJob',
  'WaitingForBackup',
  'PruneGuarded',
  'DriftDetected',
  'Stopped',
  'Held',
];

export interface DeployResult {
  readonly stack: string;
  readonly outcome: 'succeeded' | 'failed' | 'waiting' | 'rolled back' | 'superseded';
  readonly detail: string;
  /** Set if a later commit changed the stack before this change was deployed, so that it never will be. */
  readonly isSuperseded?: true;
}

export interface MergedChange {
  readonly commit: string;
  readonly stacks: readonly { readonly name: string; readonly effect: 'changed' | 'configured' | 'removed' }[];
  /** The errors that the change introduced and that belong to no stack. */
  readonly errors: LoadedFleet['diagnostics'];
}

/** Finds the stacks that a merged pull request changed. It reads only commits of the tracked branch. */
export async function readMergedChange(input: SectionInput, commit: string): Promise<MergedChange> {
  const { ctx, changedPaths } = input;
  const parent = await findCommitBefore(input, commit);
  const [older, newer] = [await ctx.versions.readFleet(parent), await ctx.versions.readFleet(commit)];
  const [before, after] = [older.fleet, newer.fleet];
  const touched = [...new Set([...listDeclared(before), ...listDeclared(after)])]
    .filter((name) => digestInputs(older, name) !== digestInputs(newer, name))
    .sort();
  const stacks: MergedChange['stacks'][number][] = [];
  for (const [index, name] of filterAffected(touched, [before, after], changedPaths).entries()) {
    const [old, stack] = [before.stacks.get(name), after.stacks.get(name)];
    const settings = old && stack ? listSettingChanges(old, stack) : [];
    const isChanged =
      index >= MAX_COMPARED_STACKS ||
      settings.some(({ path }) => GATE_SETTING.test(path)) ||
      // Jobs and hooks run as they were last deployed, so a hold or a window delays their change too.
      settings.some(isHookChange) ||
      (await ctx.versions.compare(name, parent, commit)) !== 'same';
    if (isChanged) stacks.push({ name, effect: isDeclared(after, name) ? 'changed' : 'removed' });
    else if (settings.length > 0) stacks.push({ name, effect: 'configured' });
  }
  const errors = after.diagnostics.filter(
    ({ severity, place }) => severity === 'error' && place && changedPaths.includes(place.file),
  );
  return { commit, stacks, errors };
}

/**
 * Finds the branch's commit from just before this pull request was merged. That need not be `base`: other pull requests
 * may have been merged since, and a rebase puts several commits on top of those.
 */
async function findCommitBefore({ ctx, base, head, changedPaths }: SectionInput, merged: string): Promise<string> {
  if (merged === head) return base;
  const { source } = ctx.deps;
  const paths = new Set(changedPaths);
  const readContent = async (commit: string): Promise<string> =>
    JSON.stringify((await source.list(commit)).entries.filter(({ path }) => paths.has(path)));
  const original = await readContent(base);
  for (let commit = merged, count = 0; count < MAX_SEARCHED_COMMITS; count++) {
    const [parent, branch] = (await source.commit(commit)).parents;
    if (parent === undefined) break;
    if (branch === head || (await readContent(parent)) === original) return parent;
    commit = parent;
  }
  return base;
}

export async function findDeployResults(input: SectionInput, change: MergedChange): Promise<readonly DeployResult[]> {
  const results: DeployResult[] = [];
  for (const stack of change.stacks)
    results.push({ stack: stack.name, ...(await findResult(input, stack, change.commit)) });
  return results;
}

async function findResult(
  input: SectionInput,
  { name, effect }: MergedChange['stacks'][number],
  commit: string,
): Promise<Result> {
  if (effect === 'configured') return { outcome: 'succeeded', detail: 'only its settings changed' };
  const since = await input.ctx.versions.compare(name, commit, input.snapshot.revision.commit);
  if (since === 'same')
    return effect === 'removed' ? findRemovalResult(input, name) : findCurrentResult(input, name, commit);
  const past = await findPastResult(input, name, commit);
  if (since === 'unknown') return past.outcome === 'superseded' ? WAITING : past;
  return past.outcome === 'failed' || past.outcome === 'superseded' ? { ...past, isSuperseded: true } : past;
}

type Result = Omit<DeployResult, 'stack'>;

const WAITING: Result = { outcome: 'waiting', detail: 'the deploy has not finished' };

/**
 * Whether `revision` includes `commit` in its history. It is false for a commit that git does not have, such as one
 * that a restore built from an archive.
 */
const contains = async ({ ctx }: SectionInput, revision: string, commit: string): Promise<boolean> =>
  revision !== '' && (await ctx.deps.source.descends(revision, commit).catch(() => false));

async function readReady(input: SectionInput, name: string, commit: string): Promise<Condition | null> {
  const ready = input.ctx.deps.store.conditions(name).find(({ type }) => type === 'Ready');
  return ready && (await contains(input, ready.revision, commit)) ? ready : null;
}

async function findCurrentResult(input: SectionInput, name: string, commit: string): Promise<Result> {
  const { store, state } = input.ctx.deps;
  const ready = await readReady(input, name, commit);
  const rollback = readRollback({ store, state }, name);
  if (rollback?.isHeld && !(await contains(input, rollback.revision, commit)))
    return { outcome: 'waiting', detail: `an earlier rollback lasts until \`windlass resume ${name}\`` };
  if (ready?.reason === 'RolledBack') return { outcome: 'rolled back', detail: ready.message };
  // A stack that becomes unhealthy later was still deployed.
  const isApplied = !store.attempt(name) && (await contains(input, store.applied(name)?.revision ?? '', commit));
  if (isApplied || ready?.status === 'True') return { outcome: 'succeeded', detail: '' };
  if (!ready) return WAITING;
  const isWaiting = ready.status === 'Unknown' || WAITING_REASONS.includes(ready.reason);
  return { outcome: isWaiting ? 'waiting' : 'failed', detail: describeCondition(input, name, ready) };
}

/**
 * Describes a stack's Ready condition for the pull request. A rehearsal's message is withheld, because it can quote the
 * stack's data. So is the message of a stack that waits for its instance on an earlier node, because it repeats the
 * message of that instance.
 */
function describeCondition({ snapshot }: SectionInput, name: string, { reason, message }: Condition): string {
  if (reason === 'RehearsalFailed' || reason === 'RehearsalInconclusive')
    return `${reason}: the stack keeps its deployed version; ${pointToHistory(name)}`;
  const followsCopy = reason === 'DependencyNotReady' && snapshot.fleet.stacks.get(name)?.previousCopy !== undefined;
  return `${reason}: ${followsCopy ? 'waiting for an earlier node or another stack' : message}`;
}

const pointToHistory = (name: string): string => `see \`windlass history ${name}\``;

async function findRemovalResult({ ctx: { deps } }: SectionInput, name: string): Promise<Result> {
  const applied = listInventory(deps).find(({ stack }) => stack === name);
  if (!applied) return { outcome: 'succeeded', detail: 'uninstalled; its volumes are kept' };
  if (!applied.prune) return { outcome: 'succeeded', detail: 'kept running because of `prune: false`' };
  const [event] = deps.store.events({ stack: name, limit: 1 });
  if (event?.reason === 'UninstallFailed') return { outcome: 'failed', detail: event.message };
  const guarded = deps.store
    .conditions(name)
    .find(({ reason }) => reason === 'PruneGuarded' || reason === 'OutsideWindow');
  return { outcome: 'waiting', detail: guarded?.message ?? 'the stack is not uninstalled yet' };
}

/**
 * Finds the result in the run history. This is for a stack that a later commit has changed again, so that its status
 * describes that commit.
 */
async function findPastResult(input: SectionInput, name: string, commit: string): Promise<Result> {
  const { ctx } = input;
  const runs: RunRecord[] = [];
  // The change may have been deployed together with later commits for other stacks.
  for (const run of listChangingRuns(ctx.deps.store, { stack: name, limit: MAX_RUNS }).toReversed()) {
    if (!(await contains(input, run.revision, commit))) continue;
    if ((await ctx.versions.compare(name, commit, run.revision)) !== 'same') break;
    runs.unshift(run);
  }
  if (runs.some(({ outcome }) => outcome === 'succeeded')) return { outcome: 'succeeded', detail: '' };
  if (runs.some(({ outcome }) => outcome === 'running')) return WAITING;
  const failed = runs.find(({ outcome }) => outcome === 'failed');
  // Withhold the run's message if the stack has rehearsals. A rehearsal's message can quote the stack's data, and a run
  // does not record whether its message comes from one.
  if (failed && listRehearsals(ctx.deps, name).length > 0)
    return { outcome: 'failed', detail: `superseded by a later commit; ${pointToHistory(name)}` };
  if (failed) return { outcome: 'failed', detail: `superseded by a later commit after: ${failed.message}` };
  return { outcome: 'superseded', detail: 'a later commit changed the stack again' };
}
