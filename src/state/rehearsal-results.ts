// Stores the results of each stack's rehearsals.
import type { StoredRehearsal } from './records/rehearsal.ts';
import type { State } from './state.ts';

/** How many results are kept for each stack. This is enough for the open pull requests that change one stack. */
const MAX_RESULTS = 50;

/** Newest first. */
export const listRehearsals = ({ state }: { readonly state: State }, stack: string): readonly StoredRehearsal[] =>
  state.stack.rehearsals.get(stack) ?? [];

export function storeRehearsal(deps: { readonly state: State }, stored: StoredRehearsal): void {
  const { stack, revision } = stored.result;
  const others = listRehearsals(deps, stack).filter(({ result }) => result.revision !== revision);
  deps.state.stack.rehearsals.put(stack, [stored, ...others].slice(0, MAX_RESULTS));
}
