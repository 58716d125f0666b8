// Finds the revision that a backup of a stack archives.

import type { Applied } from '../../core/state/applied.ts';
import { listStackServices } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../context.ts';
import { findUnrecordedUpgrade } from '../databases/version-change.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';

/**
 * Returns the last successful deploy. Without one it returns the last attempt, provided that the stack has containers,
 * because some of them may work and write although another has failed.
 */
export async function findBackupSubject(parent: OperationContext, stack: string): Promise<Applied | null> {
  const { store, state } = parent.deps;
  const applied = store.applied(stack);
  // After a database upgrade that is not yet recorded as deployed, only the upgrade's revision can run on the data.
  const upgraded = findUnrecordedUpgrade(parent.deps, stack);
  if (applied && upgraded) return { ...applied, revision: upgraded.commit };
  const attempted = applied ? null : state.stack.installing.get(stack);
  if (!attempted) return applied;
  const ctx = parent.forStack(stack);
  const started = attempted.desired.swarm
    ? listStackServices(await ctx.deps.swarm.observe(new AbortController().signal), attempted.project)
    : await observeProjectContainers(ctx, attempted.project);
  return started.length > 0 ? attempted : null;
}
