// Lists the mounts in which a deployed stack's services keep data, from an observation and the stored records alone.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Applied } from '../../core/state/applied.ts';
import { listKnownUses } from '../../core/storage/stack-uses.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';

/** Files from git are often mounted without `:ro`. They count only once the service is known to have added to them. */
export function listDataUses(
  { state }: Dependencies,
  { stack, desired }: Applied,
  index: ObservedIndex,
): readonly Use[] {
  const watched = state.stack.watchedData.get(stack)?.uses ?? [];
  const holdsNothing = ({ service, target, location }: Use): boolean =>
    location.kind === 'path' &&
    watched.some((use) => use.service === service && use.target === target && use.identity === null);
  return listKnownUses(desired, state.stack.storage.get(stack)?.uses, index).filter(
    (use) => use.isWritable && !use.isEphemeral && !holdsNothing(use),
  );
}
