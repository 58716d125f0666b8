// Carries out `hooks: skip` in the deploy of a whole restore. The first boot and the rollback need nothing, because the
// one runs only the `backup.restore` jobs, and the other only ends a phase that the restore has opened.
import { listOwnPhases } from '../../core/hook/select-phases.ts';
import type { Dependencies } from '../dependencies.ts';
import { forgetOutputs } from '../hooks/kept-outputs.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { beginRestoreAttempt } from './deploy-restored.ts';

const { before, after } = listOwnPhases('restore');
export const RESTORE_PHASES = [...before, ...after] as const;

/** Stores the deploy's attempt with its phases completed. Call this before each try at the deploy. */
export function markHooksSkipped(deps: Dependencies, evaluated: EvaluatedStack): void {
  beginRestoreAttempt(deps, evaluated, 'restore', { completedPhases: RESTORE_PHASES });
}

/** Forgets what earlier runs of the hooks said about the replaced data. Call this once the deploy has succeeded. */
export function forgetEarlierHooks(deps: Dependencies, stack: string): void {
  const { hookOnceMarkers, restoredProviders } = deps.state.stack;
  forgetOutputs(deps, stack);
  // A skipped `once: revision` action may yet be run by hand.
  for (const phase of RESTORE_PHASES)
    for (const id of hookOnceMarkers.entries(`${stack}/${phase}/`).keys()) hookOnceMarkers.delete(id);
  // The stack's own `post_restore` would have settled the one that it owes as a client, so that is skipped too.
  if (restoredProviders.get(stack)) restoredProviders.delete(stack);
}
