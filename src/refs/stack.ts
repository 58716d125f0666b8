// Resolves ref+stack://NAME/revision and ref+stack://NAME/service/SERVICE/container-id for a stack in the fleet.

import { Fault } from '../core/fault.ts';
import { RUNTIME_PATHS } from '../core/spec/ref.ts';
import { type RefResolver, unknownRefKeyFault } from './registry.ts';

export interface StackRefFacts {
  /** Returns whether the stack exists, even if it is not deployed. */
  exists(stack: string): boolean;
  /** Returns the deployed commit, or null if the stack is not deployed. */
  revision(stack: string): Promise<string | null> | string | null;
  /** Returns the ID of the service's first running container, or null if none is running. */
  containerId(stack: string, service: string): Promise<string | null> | string | null;
}

export function createStackResolver(facts: StackRefFacts): RefResolver {
  return async (path) => {
    const match = /^([^/]+)\/(?:(revision)|service\/([^/]+)\/container-id)$/.exec(path);
    if (!match) throw unknownRefKeyFault('stack', path, RUNTIME_PATHS.stack);
    const [, name = '', revision, service = ''] = match;
    if (!facts.exists(name)) throw new Fault('USAGE', `ref+stack://${path}: stack ${name} not found`);
    return (revision ? await facts.revision(name) : await facts.containerId(name, service)) ?? '';
  };
}
