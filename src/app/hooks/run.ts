// Runs a hook phase manually.
import type { HookRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { runHookManually } from '../../operations/lifecycle/run-hook.ts';
import type { Call } from '../call.ts';
import { fetchFleet } from '../source.ts';
import type { PhaseInput } from './sequences.ts';

/** Runs one hook phase of the deployed revision manually. A failure is recorded in the history and thrown. */
export async function runHooks(
  ctx: OperationContext,
  { stack: name, phase, action }: PhaseInput & { readonly action?: string | undefined },
  { signal, note }: Call,
): Promise<HookRecord | null> {
  return runHookManually(ctx, await fetchFleet(ctx), name, phase, { signal, note, action });
}
