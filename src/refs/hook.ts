// Resolves ref+hook://previous and ref+hook://outputs/NAME from the state of the current hook run.

import { Fault } from '../core/fault.ts';
import { RUNTIME_PATHS } from '../core/spec/ref.ts';
import { type RefResolver, unknownRefKeyFault } from './registry.ts';

export const resolveHookRef: RefResolver = (path, { hook: facts, service }) => {
  if (!facts) throw new Fault('USAGE', `ref+hook://${path} can only be used in a hook`);
  if (path === 'previous') {
    const count = service === null ? null : facts.previous(service);
    return count === null ? '' : String(count);
  }
  const name = /^outputs\/([A-Za-z_][A-Za-z0-9_-]*)$/.exec(path)?.[1];
  if (name === undefined) throw unknownRefKeyFault('hook', path, RUNTIME_PATHS.hook);
  return facts.output(name) ?? '';
};
