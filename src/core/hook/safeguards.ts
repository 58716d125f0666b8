// Finds what must happen before a stack's update: a rehearsal, and a backup.
import { parseDuration } from '../spec/duration.ts';
import type { Action } from '../spec/kinds/hooks.ts';
import type { LoadedStack } from '../spec/loaded.ts';

export interface Safeguards {
  /** Null if the update is not rehearsed. */
  readonly rehearsal: { readonly timeoutMs: number | null; readonly onFailure: 'abort' | 'continue' } | null;
  /** Whether a backup is added before the update. False if a `backup` action of the hook takes one anyway. */
  readonly takesBackup: boolean;
  /** Set if the update may go on after an inconclusive rehearsal, so that only a failed one stops it. */
  readonly acceptsInconclusive?: true;
}

export const NO_SAFEGUARDS: Safeguards = { rehearsal: null, takesBackup: false };

/** Returns undefined if the stack's updates need neither a rehearsal nor an added backup. */
export function findSafeguards(stack: LoadedStack, hasBackups: () => boolean): Safeguards | undefined {
  const { hooks, safeUpdates, acceptsInconclusive } = stack;
  const actions = (hooks['pre_update'] ?? []) as readonly Action[];
  // The stack's actions follow the app's, and its settings win.
  const declared = actions.findLast((action) => 'rehearse' in action);
  const isSafe = safeUpdates === 'always' || (safeUpdates === 'with-backups' && hasBackups());
  if (!declared && !isSafe) return undefined;
  return {
    rehearsal: {
      timeoutMs: declared?.timeout === undefined ? null : parseDuration(declared.timeout),
      onFailure: declared?.on_failure ?? 'abort',
    },
    takesBackup: isSafe && !actions.some((action) => 'backup' in action),
    // A default of the fleet does not weaken a gate that the stack declares.
    ...(acceptsInconclusive && (!declared || safeUpdates === 'always') && { acceptsInconclusive }),
  };
}
