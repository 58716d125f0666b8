// Runs a hook phase manually.
import type { HookPhase } from '../../core/hook/phase.ts';
import type { HookRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { runHookManually } from '../../operations/hooks/run-manually.ts';
import { fetchFleet } from '../source.ts';

/** Runs one hook phase of the deployed revision manually. A failure is recorded in the history and thrown. */
export async function runHooks(
  ctx: OperationContext,
  name: string,
  phase: HookPhase,
  signal: AbortSignal,
  note: (line: string) => void,
): Promise<HookRecord | null> {
  return runHookManually(ctx, await fetchFleet(ctx), name, phase, { signal, note });
}
