// Gives a deploy the result of its update's rehearsal, from an earlier one where that still holds.
import { ignoreFault } from '../../core/fault.ts';
import type { OperationContext, RehearseUpdate } from '../context.ts';
import { listMembers } from '../restore/drill/copies.ts';
import { rehearse } from './rehearse.ts';
import { computeRehearsalKey, listRehearsals } from './stored-results.ts';

export const createRehearseAction =
  (parent: OperationContext): RehearseUpdate =>
  async (update, { reusesFailure, ...options }) => {
    const { name: stack, snapshot } = update;
    const ctx = parent.forStack(stack);
    // The rehearsal reports why the archives cannot be read.
    const members = await listMembers(ctx.deps, stack, () => {}, update.stack.integrate).catch(ignoreFault);
    const key = members && computeRehearsalKey(update, members, await ctx.observer.observe('known'));
    const earlier = listRehearsals(ctx.deps, stack).find((stored) => key !== null && stored.key === key)?.result;
    if (earlier && (earlier.outcome === 'passed' || reusesFailure)) {
      options.note(`reusing the rehearsal of ${earlier.revision.slice(0, 7)}, which had the same images and archive`);
      return earlier;
    }
    const subject = { stack, revision: snapshot.revision.commit, plan: async () => update };
    return rehearse(ctx, subject, { ...options, trigger: 'deploy', turn: 'wait' });
  };
