// Names the data of a stack that a purge does not delete, so that nobody takes it for gone.

import { ignoreFault } from '../../core/fault.ts';
import { formatNameList } from '../../core/spec/suggest.ts';
import { getHostPath } from '../../core/storage/location.ts';
import type { PurgePlan } from '../../state/records/request-intent.ts';
import type { OperationContext } from '../context.ts';

const MAX_NAMED = 20;

/**
 * Call this before the purge, which may clear the stack's records. It lists no archive store, so that one which
 * does not answer cannot hold the purge up. Returns null if nothing is known to stay.
 */
export async function describePurgeRemains(
  ctx: OperationContext,
  { stack, volumes }: PurgePlan,
): Promise<string | null> {
  const { state, redact } = ctx.deps;
  const index = await ctx.forStack(stack).observer.observe('known').catch(ignoreFault);
  // The recorded mounts may name a volume that an earlier purge has deleted.
  const exists = (name: string): boolean => index?.observed.volumes.some((volume) => volume.name === name) ?? false;
  const { uses = [], leftBehind = [] } = state.stack.storage.get(stack) ?? {};
  const locations = [...uses.filter(({ isWritable, isEphemeral }) => isWritable && !isEphemeral), ...leftBehind].map(
    ({ location }) => location,
  );
  const isOwn = (record: { readonly stack: string }): boolean => record.stack === stack;
  const retained = state.volume.retained.list().filter(isOwn);
  // Docker does not delete the folder or the network share behind a volume.
  const paths = [
    ...locations.flatMap((location) => getHostPath(location) || (location.kind === 'volume' && location.share) || []),
    ...retained.flatMap(({ kind, name }) => (kind === 'folder' ? name : [])),
  ];
  const otherVolumes = [
    ...locations.flatMap((location) => (location.kind === 'volume' && exists(location.name) ? location.name : [])),
    ...retained.flatMap(({ kind, name }) => (kind === 'volume' ? name : [])),
    ...state.volume.orphaned
      .list()
      .filter(isOwn)
      .map(({ volume }) => volume),
  ].filter((name) => !volumes.some((purged) => purged.name === name));
  const places = [...new Set([...paths, ...otherVolumes.map((name) => `volume ${name}`)])];
  const parts = places.length > 0 ? [formatNameList(places, MAX_NAMED)] : [];
  if (state.stack.lastBackups.get(stack) !== null) parts.push(`the archives (\`windlass backups list ${stack}\`)`);
  return parts.length > 0 ? redact(`not deleted: ${parts.join(' and ')}`) : null;
}
