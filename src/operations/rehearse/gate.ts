// Gives a deploy the result of its update's rehearsal. It takes the backups that are missing for it, and reuses an earlier
// result where that still holds.
import type { Manifest } from '../../core/archive/manifest.ts';
import { getOrderMs } from '../../core/archive/order.ts';
import { holdsData } from '../../core/archive/partial.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isCircumstance } from '../../core/status/circumstance.ts';
import { hasUpdateFailed, type Rehearsal } from '../../core/status/rehearsal.ts';
import { isInFuture } from '../../core/status/stored-times.ts';
import { listDumpProblems } from '../../state/dump-proofs.ts';
import { getRestoreOrderMs } from '../../state/last-restore.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext, RehearseUpdate } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { listMembers } from '../restore/drill/copies.ts';
import { backUpForCopy, findNeighbours, type Neighbour } from '../restore/drill/neighbours.ts';
import { reloadDeployedVersion } from './deployed-version.ts';
import { compareData } from './missing-data.ts';
import { rehearse } from './rehearse.ts';
import { computeRehearsalKey } from './stored-results.ts';

export const createRehearseAction =
  (parent: OperationContext): RehearseUpdate =>
  async (update, { reusesFailure, isUrgent, turn, ...options }) => {
    const { name: stack, snapshot } = update;
    const { signal, note } = options;
    const ctx = parent.forStack(stack);
    const neighbours = await findNeighbours(ctx, stack, signal, update);
    const problems: string[] = [];
    const renewed = new Set<string>();
    const renew = async (name: string): Promise<boolean> => {
      note(`backing up ${name}, which has no archive that the rehearsal can use`);
      const isEarlier = neighbours.find((other) => other.stack === name)?.isDeclared ?? true;
      await turn.take();
      try {
        await backUpForCopy(ctx, name, isEarlier, signal);
        renewed.add(name);
      } catch (error) {
        if (!(error instanceof Fault) || signal.aborted || error.code === 'CANCELLED' || isLeaseLost(error))
          throw error;
        problems.push(ctx.deps.redact(`the backup of ${name} failed: ${error.message}`));
      }
      return renewed.has(name);
    };
    // An archive from this deploy counts as current even with an empty folder, which a service may empty whenever it
    // stops.
    const isFresh = (name: string, { madeAtMs }: Manifest): boolean =>
      renewed.has(name) ||
      (madeAtMs > (ctx.deps.store.attempt(stack)?.startedAtMs ?? Infinity) &&
        !isInFuture(madeAtMs, ctx.deps.clock.nowMs()));
    // The backup after a failed replay takes the server's files, so it helps however new the archive is.
    const hasFailedDump = (name: string): boolean =>
      listDumpProblems(ctx.deps.state, name).some(({ kind }) => kind === 'failed');
    const needed = listNeededStacks(update, neighbours);
    // An error in reading the archives is ignored here, because the rehearsal itself reports it.
    for (const name of needed)
      if (hasFailedDump(name) || (await lacksUsableArchive(ctx, name, isFresh, signal).catch(ignoreFault)))
        await renew(name);

    const members = await listMembers(ctx.deps, stack, () => {}, update.stack.integrate, neighbours).catch(ignoreFault);
    const key = members && computeRehearsalKey(update, members, await ctx.observer.observe('known'));
    const earlier = listRehearsals(ctx.deps, stack).find((stored) => key !== null && stored.key === key)?.result;
    // Reuse a pass only if the stack has not since gained data that no backup covers.
    const holds = async (): Promise<boolean> =>
      problems.length === 0 && (await compareData(ctx, members!.at(-1)!, signal, update)).missing.length === 0;
    if (earlier && (earlier.outcome === 'passed' ? await holds() : reusesFailure)) {
      note(`reusing the rehearsal of ${earlier.revision.slice(0, 7)}, which had the same images and archive`);
      return earlier;
    }
    const subject = { stack, revision: snapshot.revision.commit, plan: async () => update, isFresh };
    const run = () =>
      turn.leave(() =>
        rehearse(
          ctx,
          { ...subject, hasNewArchive: renewed.has(stack) },
          { ...options, trigger: 'deploy', turn: isUrgent ? 'first' : 'wait' },
        ),
      );
    let result = await run();
    // Replace only an archive from before this deploy, or each retry would stop the services for another backup.
    const startedAtMs = ctx.deps.store.attempt(stack)?.startedAtMs ?? 0;
    const isOld = members && !renewed.has(stack) && members.at(-1)!.manifest.madeAtMs <= startedAtMs;
    // A new password is first set in the live database, so an older archive refuses even the right one.
    const mayPredateValues =
      isOld && hasUpdateFailed(result) && (await reloadDeployedVersion(ctx, update, signal))?.hasNewValues;
    if (problems.length === 0 && (blamesArchive(result) || mayPredateValues)) {
      const outdated = needed.filter((name) => isOld && !renewed.has(name) && (name === stack || mayPredateValues));
      const unusable = needed.some(hasFailedDump) ? needed.filter(hasFailedDump) : outdated;
      for (const name of unusable) await renew(name);
      if (unusable.length > 0 && problems.length === 0) result = await run();
    }
    return result.outcome === 'inconclusive'
      ? { ...result, message: [...problems, result.message].join('; ') }
      : result;
  };

/** The stacks whose data a rehearsal needs, with the updated one last. */
export function listNeededStacks(
  { name, snapshot }: EvaluatedStack,
  neighbours: readonly Neighbour[],
): readonly string[] {
  const names = new Set([name, ...neighbours.flatMap(({ stack, use }) => (use === 'needed' ? stack : []))]);
  for (const stack of names)
    for (const provider of Object.values(snapshot.fleet.stacks.get(stack)?.integrate ?? {})) names.add(provider);
  return [...names].reverse();
}

async function lacksUsableArchive(
  ctx: OperationContext,
  stack: string,
  isFresh: (stack: string, manifest: Manifest) => boolean,
  signal: AbortSignal,
): Promise<boolean> {
  const { archives } = requireArchiveTools(ctx.deps);
  const newest = (await archives.store.list()).find(
    (entry) => entry.kind === 'archive' && entry.stack === stack && entry.purpose === 'backup',
  );
  const archive = newest && (await readArchive(archives, newest.id).catch(ignoreFault));
  if (!archive) return true;
  const { id, manifest } = archive;
  const isReplaced = ctx.deps.state.request.restores
    .list()
    .filter((restore) => getRestoreOrderMs(restore) > getOrderMs(manifest))
    .some(({ plan, phase }) => plan.target === stack && phase === 'done' && plan.archive !== id);
  if (isReplaced) return true;
  const { missing, filledSince, live } = await compareData(ctx, { stack, manifest }, signal);
  if (filledSince.length > 0 && !isFresh(stack, manifest)) return true;
  return missing.some(({ isCurable }) => isCurable) || (live === 'filled' && !holdsData(manifest));
}

/** Whether a new archive might help: this one is damaged, or of a version that can no longer be started or updated. */
const blamesArchive = ({ outcome, step, code }: Rehearsal): boolean =>
  outcome === 'inconclusive' &&
  (step === 'restore' || step === 'catch-up') &&
  (!isCircumstance(code as Fault['code']) || /_(?:DAMAGED|MISSING|CORRUPT|INVALID)$|^IMAGE_/.test(code));
