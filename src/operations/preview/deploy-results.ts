// Finds out what became of each stack that a merged pull request changed.

import {
  filterAffected,
  identifyDeclaration,
  isDeclared,
  listChangedStacks,
} from '../../core/preview/changed-stacks.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Condition, Reason } from '../../core/status/condition.ts';
import { listInventory } from '../../state/inventory.ts';
import { listLiveRuns } from '../../state/live-runs.ts';
import type { SectionInput } from '../pull-requests/section.ts';
import { listRehearsals } from '../rehearse/stored-results.ts';
import { FleetReader } from '../source/fleet-reader.ts';

const MAX_RUNS = 100;

const WAITING_REASONS: readonly Reason[] = [
  'DependencyNotReady',
  'OutsideWindow',
  'PruneGuarded',
  'DriftDetected',
  'Stopped',
  'Held',
];

export interface DeployResult {
  readonly stack: string;
  readonly outcome: 'succeeded' | 'failed' | 'waiting' | 'rolled back' | 'superseded';
  readonly detail: string;
}

export interface MergedChange {
  readonly commit: string;
  readonly stacks: readonly { readonly name: string; readonly declaration: string; readonly isRemoved: boolean }[];
  /** The errors that the change introduced and that belong to no stack. */
  readonly errors: LoadedFleet['diagnostics'];
}

/** Reads only commits of the tracked branch. */
export async function readMergedChange(
  { ctx, base, changedPaths }: SectionInput,
  commit: string,
): Promise<MergedChange> {
  // The controller's reader would drop the snapshot that it is working with.
  const reader = new FleetReader(ctx.deps);
  const [before, after] = [(await reader.read(base)).fleet, (await reader.read(commit)).fleet];
  // Other pull requests may have been merged since `base`.
  const changed = filterAffected(listChangedStacks(before, after), [before, after], changedPaths);
  const stacks = changed.map((name) => ({
    name,
    declaration: identifyDeclaration(after, name),
    isRemoved: !isDeclared(after, name),
  }));
  const errors = after.diagnostics.filter(
    ({ severity, place }) => severity === 'error' && place && changedPaths.includes(place.file),
  );
  return { commit, stacks, errors };
}

export async function findDeployResults(input: SectionInput, change: MergedChange): Promise<readonly DeployResult[]> {
  const results: DeployResult[] = [];
  for (const { name, declaration, isRemoved } of change.stacks) {
    const isCurrent = identifyDeclaration(input.snapshot.fleet, name) === declaration;
    const find = !isCurrent ? findPastResult : isRemoved ? findRemovalResult : findCurrentResult;
    results.push({ stack: name, ...(await find(input, name, change.commit)) });
  }
  return results;
}

type Result = Omit<DeployResult, 'stack'>;

const WAITING: Result = { outcome: 'waiting', detail: 'the deploy has not finished' };

/** False for a commit that the source does not have, such as one that a restore made. */
const contains = async ({ ctx }: SectionInput, revision: string, commit: string): Promise<boolean> =>
  revision !== '' && (await ctx.deps.source.descends(revision, commit).catch(() => false));

async function readReady(input: SectionInput, name: string, commit: string): Promise<Condition | null> {
  const ready = input.ctx.deps.store.conditions(name).find(({ type }) => type === 'Ready');
  return ready && (await contains(input, ready.revision, commit)) ? ready : null;
}

async function findCurrentResult(input: SectionInput, name: string, commit: string): Promise<Result> {
  const { store } = input.ctx.deps;
  const ready = await readReady(input, name, commit);
  if (ready?.reason === 'RolledBack') return { outcome: 'rolled back', detail: ready.message };
  // A stack that becomes unhealthy later was still deployed.
  const isApplied = !store.attempt(name) && (await contains(input, store.applied(name)?.revision ?? '', commit));
  if (isApplied || ready?.status === 'True') return { outcome: 'succeeded', detail: '' };
  if (!ready) return WAITING;
  const isWaiting = ready.status === 'Unknown' || WAITING_REASONS.includes(ready.reason);
  return { outcome: isWaiting ? 'waiting' : 'failed', detail: describeCondition(input, name, ready) };
}

/** The message of a rehearsal can quote the stack's data, and a copy that waits for another repeats that one's message. */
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
  const guarded = deps.store.conditions(name).find(({ reason }) => reason === 'PruneGuarded');
  return { outcome: 'waiting', detail: guarded?.message ?? 'the stack is not uninstalled yet' };
}

/** A later commit changed the stack again, so its status describes that commit. */
async function findPastResult({ ctx }: SectionInput, name: string, commit: string): Promise<Result> {
  const runs = listLiveRuns(ctx.deps.store, { stack: name, limit: MAX_RUNS }).filter(
    ({ revision }) => revision === commit,
  );
  if (runs.some(({ outcome }) => outcome === 'succeeded')) return { outcome: 'succeeded', detail: '' };
  if (runs.some(({ outcome }) => outcome === 'running')) return WAITING;
  const failed = runs.find(({ outcome }) => outcome === 'failed');
  // A run does not record whether its message is that of a rehearsal.
  if (failed && listRehearsals(ctx.deps, name).length > 0)
    return { outcome: 'failed', detail: `superseded by a later commit; ${pointToHistory(name)}` };
  if (failed) return { outcome: 'failed', detail: `superseded by a later commit after: ${failed.message}` };
  return { outcome: 'superseded', detail: 'a later commit changed the stack again' };
}
