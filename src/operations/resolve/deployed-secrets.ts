// Registers a deployed stack's secrets for redaction, for commands that print its output without planning it.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../context.ts';
import { findInInventory } from '../lifecycle/inventory.ts';
import { InvalidStack } from './invalid-stack.ts';

export async function hideDeployedSecrets(ctx: OperationContext, name: string): Promise<void> {
  const { store } = ctx.deps;
  const desired = findInInventory(ctx.deps, name)?.desired;
  if (desired?.swarm) {
    // Swarm keeps the logs of the tasks of a failed deploy too.
    for (const revision of new Set([desired.revision, store.attempt(name)?.revision ?? desired.revision]))
      if (!(await resolveRevision(ctx, name, revision, false))) await resolveRevision(ctx, name, revision, true);
  } else if (desired && (desired.hasPrivateEnv || desired.decrypted || desired.overlay))
    await resolveRevision(ctx, name, desired.revision, true);
}

/** Returns false if it fails. */
async function resolveRevision(
  { reader, resolver }: OperationContext,
  name: string,
  revision: string,
  closed: boolean,
): Promise<boolean> {
  try {
    const snapshot = await reader.read(revision);
    const stack = snapshot.fleet.stacks.get(name);
    if (stack) await (await resolver.resolve(stack, snapshot, undefined, { closed })).modelText();
    return true;
  } catch (error) {
    // Logs are needed most when a stack is broken. The values that could be read are hidden by now.
    if (!(error instanceof InvalidStack || error instanceof Fault)) throw error;
    return false;
  }
}
