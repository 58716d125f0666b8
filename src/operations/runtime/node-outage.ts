// Tells whether a node answers, so that work on it can wait instead of failing.
import { ENGINE_UNAVAILABLE_CODES } from '../../core/engine-availability.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../context.ts';

const PROBE_TIMEOUT_MS = 15_000;
/** How long a caller waits for a node whose last probe failed. That probe continues, and the next caller gets its result. */
const RECHECK_WAIT_MS = 500;
/**
 * For this long after an outage of a node, a failure is put down to that outage. A short outage can be over before the
 * work that it broke has cleaned up and reported its failure.
 */
const RECENT_OUTAGE_MS = 30_000;

const lastOutages = new WeakMap<OperationContext, Fault>();

/** Returns ENGINE_UNREACHABLE if the node of the context does not answer, or has another engine. */
export async function probeNode(ctx: OperationContext, timeoutMs = PROBE_TIMEOUT_MS): Promise<Fault | null> {
  try {
    await ctx.deps.engine.info(AbortSignal.timeout(timeoutMs));
    lastOutages.delete(ctx);
    return null;
  } catch (error) {
    const { name } = ctx.node;
    const message = `waiting for node ${name}: ${asFault(error, 'ENGINE_UNREACHABLE').message}`;
    const outage = new Fault('ENGINE_UNREACHABLE', message, { data: { node: name }, cause: error });
    // The first message stays for the whole outage, so that a changing cause does not repeat its event.
    if (!lastOutages.has(ctx)) lastOutages.set(ctx, outage);
    return lastOutages.get(ctx) ?? outage;
  }
}

/** Probes the nodes of the stacks. A node that is known to be down delays the caller only briefly. */
export async function findNodeOutage(ctx: OperationContext, stacks: readonly string[]): Promise<Fault | null> {
  const outages = await Promise.all(
    [...new Set(stacks.map((stack) => ctx.forStack(stack)))].map(async (node) => {
      const known = lastOutages.get(node);
      if (known === undefined) return probeNode(node);
      const waited = Promise.withResolvers<Fault>();
      const timer = setTimeout(() => waited.resolve(known), RECHECK_WAIT_MS);
      return Promise.race([probeNode(node), waited.promise]).finally(() => clearTimeout(timer));
    }),
  );
  return outages.find((outage) => outage !== null) ?? null;
}

/** The error codes that only interrupt an operation, which is then resumed instead of failed. */
const INTERRUPTIONS: ReadonlySet<string> = new Set(['CANCELLED', ...ENGINE_UNAVAILABLE_CODES, 'LOCK_HELD']);

/**
 * Returns the fault to report if the work was interrupted and must be resumed, or null if it has failed. A lost
 * connection also surfaces as a failed Compose command, hook or transfer, so the nodes are probed.
 */
export async function findInterruption(
  ctx: OperationContext,
  stacks: readonly string[],
  fault: Fault,
  signal: AbortSignal,
): Promise<Fault | null> {
  if (signal.aborted || INTERRUPTIONS.has(fault.code)) return fault;
  if (fault.code === 'ENGINE_TIMEOUT') return new Fault('ENGINE_UNREACHABLE', fault.message, { cause: fault });
  const outage = await findNodeOutage(ctx, stacks);
  if (outage) return outage;
  const node = stacks
    .map(getNodeName)
    .find((name) => ctx.deps.nodeConnections?.get(name)?.wasDownWithin(RECENT_OUTAGE_MS));
  return node === undefined
    ? null
    : new Fault('ENGINE_UNREACHABLE', `node ${node} was briefly unreachable: ${fault.message}`, {
        data: { node },
        cause: fault,
      });
}
