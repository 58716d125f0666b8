// Turns restart policies off and puts them back. A booting engine starts even a stopped `restart: always` container, so
// a stop that must outlast a reboot needs this. The caller stores the policies first, if it owes their return.
import { catchRefusal } from '../../core/engine-availability.ts';
import type { Fault } from '../../core/fault.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { OperationContext } from '../context.ts';

/** A container that could not be inspected may have one too. */
export const mayHaveRestartPolicy = ({ detail }: ObservedContainer): boolean => detail?.resources.restart !== 'no';

export async function turnOffRestartPolicies(
  { deps }: OperationContext,
  containers: readonly { readonly id: string }[],
  signal: AbortSignal,
): Promise<void> {
  for (const { id } of containers) await deps.engine.setRestartPolicy(id, 'no', signal);
}

/** A refusal only goes to `onRefused`, so that the other containers get their policies too. */
export async function putBackRestartPolicies(
  { deps }: OperationContext,
  containers: readonly { readonly id: string; readonly restart?: string | undefined }[],
  signal: AbortSignal,
  onRefused: (id: string, refusal: Fault) => void,
): Promise<void> {
  for (const { id, restart = 'no' } of containers) {
    const refusal = restart === 'no' ? null : await catchRefusal(deps.engine.setRestartPolicy(id, restart, signal));
    if (refusal?.code === 'ENGINE_TIMEOUT' || refusal?.code === 'LOCK_HELD') throw refusal;
    if (refusal) onRefused(id, refusal);
  }
}
