// Creates a repository that stands in for the git server while that is down.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Call } from '../call.ts';

export interface StandbyResult {
  readonly folder: string;
  readonly commit: string;
}

/**
 * Creates the standby repository in `folder`. It starts at the last accepted commit, so the controller accepts it like
 * any other continuation of the branch.
 */
export async function createStandby(
  ctx: OperationContext,
  { folder }: { readonly folder: string },
  { signal, note }: Call,
): Promise<StandbyResult> {
  const { source, state } = ctx.deps;
  const commit = state.source.acceptedCommits.get(source.spec.name);
  if (commit === null)
    throw new Fault(
      'USAGE',
      "this state directory has accepted no commit; run this on the controller's host, with its windlass.yaml",
    );
  await source.exportTo(folder, commit);
  const { copyStatus } = await import('../../operations/published/publish-status.ts');
  const failure = await copyStatus(ctx, { commit, folder }, signal);
  if (failure)
    note(`warning: it has no status document, so a request needs the full ID of its archive: ${failure.message}`);
  return { folder, commit };
}
