// Lists the mounts in which a deployed stack's services keep data, from an observation and the stored records alone.
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { belongsToHost } from '../../core/protect/system-folders.ts';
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
  const isFromGit = ({ service, target }: Use): boolean =>
    desired.services.some(({ name, mounts }) => name === service && mounts.some((mount) => mount.target === target)) &&
    !watched.some((use) => use.service === service && use.target === target && use.identity);
  const holdsNothing = (use: Use): boolean =>
    use.location.kind === 'path' && (belongsToHost(use.location.path) || isFromGit(use));
  return listKnownUses(desired, state.stack.storage.get(stack)?.uses, index).filter(
    (use) => use.isWritable && !use.isEphemeral && !holdsNothing(use),
  );
}
