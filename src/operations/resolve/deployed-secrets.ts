// Registers a deployed stack's secrets for redaction, for commands that print its output without planning it.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../context.ts';
import { InvalidStack } from './invalid-stack.ts';

export async function hideDeployedSecrets({ deps, reader, resolver }: OperationContext, name: string): Promise<void> {
  const desired = deps.store.applied(name)?.desired;
  if (!desired || !(desired.hasPrivateEnv || desired.decrypted || desired.overlay)) return;
  try {
    const snapshot = await reader.read(desired.revision);
    const stack = snapshot.fleet.stacks.get(name);
    if (stack) await (await resolver.resolve(stack, snapshot, undefined, { closed: true })).modelText();
  } catch (error) {
    // Logs are needed most when a stack is broken. The values that could be read are hidden by now.
    if (!(error instanceof InvalidStack || error instanceof Fault)) throw error;
  }
}
