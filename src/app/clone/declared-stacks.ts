// Lists the stacks that a checkout declares, for a requester who has no list from the controller.
import type { Checkout } from '../../core/init/checkout.ts';
import { load } from '../../core/spec/load.ts';
import type { LoadRequest, Text } from '../../core/spec/loaded.ts';

const MISSING: Text = { refused: 'missing' };

/** Returns stack IDs. It reads only tracked files, so a stack that needs the controller's host is listed as invalid. */
export function listDeclaredStacks(checkout: Checkout, bundled: Readonly<Record<string, string>>): readonly string[] {
  const entries = [...checkout.tracked].sort().map((path) => ({ path, mode: '100644' as const, oid: path }));
  const read = (request: LoadRequest): Text => {
    const path = typeof request === 'string' ? request : request.kind === 'lenient-text' ? request.path : null;
    const text = path === null ? MISSING : checkout.read(path);
    return typeof text === 'string' ? text : MISSING;
  };
  const loading = load({ listing: { commit: '', entries, trees: new Map() }, bundled });
  let step = loading.next();
  while (!step.done) step = loading.next(new Map(step.value.map((request) => [request, read(request)])));
  return [...step.value.stacks.keys(), ...step.value.broken.keys()];
}
