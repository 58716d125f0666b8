// Reads the current fleet without fetching from git.

import type { OperationContext } from '../context.ts';
import type { FleetSnapshot } from './fleet-reader.ts';

/** Reads the accepted commit, or else the last fetched one. Returns null if there is neither, as on a new host. */
export async function readCurrentFleet(ctx: OperationContext): Promise<FleetSnapshot | null> {
  const { source, state } = ctx.deps;
  const accepted = state.source.acceptedCommits.get(source.spec.name);
  const commit = accepted ?? (await source.tip());
  return commit === null ? null : ctx.reader.read(commit);
}
