// Remembers for each archive whether its last drill has failed. A stack's own record covers only its newest drill.
import type { FailedDrill } from '../core/archive/failed-drill.ts';
import type { ArchiveStoreEntry } from '../ports/archive-store.ts';
import type { LastDrill } from './records/drill.ts';
import type { State } from './state.ts';

/** The status document has a size limit, and may list many such archives. */
const MAX_MESSAGE_LENGTH = 400;

function toFailedDrill({ atMs, code, message }: LastDrill): FailedDrill {
  const isLong = message.length > MAX_MESSAGE_LENGTH;
  return { atMs, code, message: isLong ? `${message.slice(0, MAX_MESSAGE_LENGTH)}…` : message };
}

export function recordDrill(state: State, stack: string, drill: LastDrill): void {
  // An earlier release kept a failure only in the stack's record, which is replaced here.
  for (const result of [state.stack.lastDrills.get(stack), drill])
    if (result?.outcome === 'failed' && result.archive !== '')
      state.archive.failedDrills.put(result.archive, toFailedDrill(result));
  if (drill.code === '') state.archive.failedDrills.delete(drill.archive);
  state.stack.lastDrills.put(stack, drill);
}

export function findFailedDrill(state: State, stack: string, archive: string): FailedDrill | null {
  const last = state.stack.lastDrills.get(stack);
  if (last?.archive === archive && last.outcome === 'failed') return toFailedDrill(last);
  return state.archive.failedDrills.get(archive);
}

/** A group archive has the failure of its first member that has one. */
export function markFailedDrill(state: State, entry: ArchiveStoreEntry): { readonly failedDrill?: FailedDrill } {
  if (entry.kind === 'damaged') return {};
  const members = entry.kind === 'group' ? entry.members : [{ stack: entry.stack, archive: entry.id }];
  const [failedDrill] = members.flatMap(({ stack, archive }) => findFailedDrill(state, stack, archive) ?? []);
  return failedDrill ? { failedDrill } : {};
}
