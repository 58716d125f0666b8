// Makes sure that the container in which a backup tries out a dump (a proof) is removed with its volumes, also after a
// crash.
import { asFault, ignoreCodes } from '../../core/fault.ts';
import { runUnfenced } from '../../state/lease-scope.ts';
import type { OperationContext } from '../context.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';

const REMOVAL_TIMEOUT_MS = 2 * 60_000;

/**
 * Holds a lease on the container during `work`. A recorded container whose lease is free was left by a dead process.
 */
const withProofLease = <T>(
  { deps }: OperationContext,
  container: string,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> => withStackAccess(deps, [], { signal, leases: [`@${container}`], exclusive: true }, work);

async function removeContainer({ deps }: OperationContext, container: string, signal: AbortSignal): Promise<void> {
  await deps.jobs.remove(container, signal);
  deps.state.archive.activeProofs.delete(container);
}

/**
 * Runs `work`, which creates the container on the context's node, and then removes the container. If the removal fails,
 * the container stays recorded, so that it is removed later.
 */
export function withProofContainer<T>(
  ctx: OperationContext,
  { stack, container }: { readonly stack: string; readonly container: string },
  { signal, note }: { readonly signal: AbortSignal; readonly note?: ((line: string) => void) | undefined },
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return withProofLease(ctx, container, signal, async (signal) => {
    ctx.deps.state.archive.activeProofs.put(container, { stack, node: ctx.node.name });
    try {
      return await work(signal);
    } finally {
      // No other operation uses this container, so its removal needs no lease.
      await runUnfenced(() => removeContainer(ctx, container, AbortSignal.timeout(REMOVAL_TIMEOUT_MS))).catch(
        (error: unknown) =>
          note?.(`container ${container} will be removed later: ${asFault(error, 'ENGINE_REFUSED').message}`),
      );
    }
  });
}

/** Removes the containers that interrupted trial replays of dumps have left on the context's node. */
export async function removeAbandonedProofs(ctx: OperationContext, signal: AbortSignal): Promise<void> {
  for (const [container, { node }] of ctx.deps.state.archive.activeProofs.entries())
    if (node === ctx.node.name)
      await withProofLease(ctx, container, signal, (signal) => removeContainer(ctx, container, signal)).catch(
        ignoreCodes('LOCK_HELD'),
      );
}
