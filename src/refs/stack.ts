// Resolves ref+stack://NAME/revision and ref+stack://NAME/service/SERVICE/container-id for a stack in the fleet.

import { Fault } from '../core/fault.ts';
import { RUNTIME_PATHS } from '../core/spec/ref.ts';
import { type Resolver, unknownKey } from './registry.ts';

export interface StackFacts {
  /** Returns whether the stack exists, even if it is not deployed. */
  knows(stack: string): boolean;
  /** Returns the deployed commit, or null if the stack is not deployed. */
  revision(stack: string): Promise<string | null> | string | null;
  /** Returns the ID of the service's first running container, or null if none is running. */
  containerId(stack: string, service: string): Promise<string | null> | string | null;
}

export function stack(facts: StackFacts): Resolver {
  return async (path) => {
    const match = /^([^/]+)\/(?:(revision)|service\/([^/]+)\/container-id)$/.exec(path);
    if (!match) throw unknownKey('stack', path, RUNTIME_PATHS.stack);
    const [, name = '', revision, service = ''] = match;
    if (!facts.knows(name)) throw new Fault('USAGE', `ref+stack://${path}: stack ${name} not found`);
    return (revision ? await facts.revision(name) : await facts.containerId(name, service)) ?? '';
  };
}
