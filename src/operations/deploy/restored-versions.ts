// Forgets the restored versions that are older than the previous deploy and than the target of a rollback, so that
// retention may remove their archives, and the clean-up their images.
import { ignoreFault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { deleteSyntheticCommits, releaseRestorePins } from '../../state/synthetic-commits.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { listDeployedVersions } from '../reconcile/list-versions.ts';
import { listOlderVersions } from './rollback-target.ts';

export async function releaseRestoredVersions(ctx: OperationContext): Promise<void> {
  for (const stack of new Set(ctx.deps.state.archive.syntheticCommits.list().map(({ stack }) => stack)))
    if (getNodeName(stack) === ctx.node.name) await releaseOfStack(ctx, stack);
}

const isBusy = (deps: Dependencies, stack: string): boolean =>
  Boolean(
    deps.store.attempt(stack) ??
      findUnfinishedRestore(deps, stack) ??
      deps.store.runs({ stack, outcome: 'running' })[0],
  );

/** A restored stack with plugs has only the IDs of its providers' files, whose content is in the providers' commits. */
function lendsFiles({ state }: Dependencies, stack: string): boolean {
  const held = new Set<string>();
  const borrowed = new Set<string>();
  for (const commit of state.archive.syntheticCommits.list())
    for (const { oid, text, blob } of commit.files) {
      const hasContent = text !== undefined || blob !== undefined;
      if (commit.stack === stack && hasContent) held.add(oid);
      if (commit.stack !== stack && !hasContent) borrowed.add(oid);
    }
  return !held.isDisjointFrom(borrowed);
}

async function releaseOfStack(ctx: OperationContext, stack: string): Promise<void> {
  const { state, store } = ctx.deps;
  const isRestored = (revision: string): boolean => state.archive.syntheticCommits.get(revision) !== null;
  const applied = store.applied(stack);
  const previous = state.stack.previous.get(stack);
  if (!applied || !previous || isRestored(applied.revision) || isRestored(previous.revision)) return;
  const versions = listDeployedVersions(ctx.deps, stack);
  const [target] = (await listOlderVersions(ctx, stack, versions, 0).catch(ignoreFault)) ?? [];
  if (!target || isBusy(ctx.deps, stack) || store.applied(stack)?.atMs !== applied.atMs) return;
  if (lendsFiles(ctx.deps, stack)) return;
  const position = versions.findIndex(({ revision }) => isRestored(revision));
  const instead = state.stack.rollbacks.get(stack)?.instead;
  if ((position >= 0 && position <= versions.indexOf(target)) || (instead && isRestored(instead))) return;
  // The list ends there, so that a series of rollbacks does not skip the forgotten version.
  if (position >= 0) state.stack.deployedVersions.put(stack, versions.slice(0, position));
  deleteSyntheticCommits(state, stack, new Set());
  releaseRestorePins(state);
}
