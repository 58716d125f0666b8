// Finds the commit that an ID stands for, in each form in which another command prints it.
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listDeployedVersions } from '../../operations/reconcile/list-versions.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findLastChange } from '../../operations/source/last-change.ts';

/**
 * The most deployed revisions for which the stack's last change is looked up. Each costs a search of the git history.
 */
const MAX_SEARCHED_CHANGES = 50;
const MAX_SEARCHED_COMMITS = 100_000;

function selectMatch(commits: Iterable<string>, prefix: string): string | undefined {
  if (!/^[0-9a-f]{7,64}$/.test(prefix))
    throw new Fault('USAGE', `${prefix} is not a commit ID of at least 7 hex digits`);
  const [commit, other] = new Set([...commits].filter((id) => id.startsWith(prefix)));
  if (other !== undefined) throw new Fault('USAGE', `${prefix} matches several commits; give more of its digits`);
  return commit;
}

/**
 * Finds a revision of the stack that was deployed successfully. `prefix` may abbreviate that commit, or the last commit
 * up to it that changed the stack.
 */
export async function findDeployedRevision(
  ctx: OperationContext,
  stack: string,
  prefix: string,
): Promise<string | undefined> {
  const { store, state } = ctx.deps;
  const deploys = store.runs({ stack, outcome: 'succeeded', operations: ['deploy', 'rollback'] });
  const deployed = [
    store.applied(stack),
    state.stack.previous.get(stack),
    ...listDeployedVersions(ctx.deps, stack),
    ...deploys,
  ];
  const revisions = [...new Set(deployed.flatMap((found) => found?.revision ?? []))];
  const exact = selectMatch(revisions, prefix);
  if (exact) return exact;
  const fleet = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  for (const revision of revisions.slice(0, MAX_SEARCHED_CHANGES))
    if ((await findLastChange(ctx, fleet, stack, revision))?.id.startsWith(prefix)) return revision;
  return undefined;
}

/** Completes an abbreviated ID from the stack's runs, whose commits a force push may have left behind, or from the branch. */
export async function completeCommitId(
  ctx: OperationContext,
  stack: string,
  tip: string,
  prefix: string,
): Promise<string> {
  const { store, source } = ctx.deps;
  if (prefix.length >= tip.length) return prefix;
  const known = [...listDeployedVersions(ctx.deps, stack), ...store.runs({ stack })].map(({ revision }) => revision);
  const commit =
    selectMatch(known, prefix) ?? selectMatch(await source.commitsSince(tip, null, MAX_SEARCHED_COMMITS), prefix);
  if (commit) return commit;
  throw new Fault('NOT_FOUND', `no commit of ${source.spec.ref} starts with ${prefix}`, {
    data: { cure: `choose one from \`windlass history ${stack}\`` },
  });
}
