// Lists the stacks that a checkout declares, for a requester who has no list from the controller.

import type { Checkout } from '../../core/init/checkout.ts';
import { load } from '../../core/spec/load.ts';
import type { LoadRequest, Text } from '../../core/spec/loaded.ts';
import type { Listing } from '../../core/state/listing.ts';

const MISSING: Text = { refused: 'missing' };

/** Returns stack IDs. It reads only tracked files, so a stack that needs the controller's host is listed as invalid. */
export function listDeclaredStacks(checkout: Checkout, bundled: Readonly<Record<string, string>>): readonly string[] {
  const list = (paths: string[]): Listing => ({
    commit: '',
    entries: paths.sort().map((path) => ({ path, mode: '100644', oid: path })),
    trees: new Map(),
  });
  const own = [...checkout.tracked].filter((path) => !checkout.submodules.includes(path));
  const read = (request: LoadRequest): Text => {
    const path = typeof request === 'string' ? request : request.kind === 'lenient-text' ? request.path : null;
    const text = path === null ? MISSING : checkout.read(path);
    return typeof text === 'string' ? text : MISSING;
  };
  const loading = load({ listing: { ...list([...own, ...(checkout.submoduleFiles ?? [])]), own: list(own) }, bundled });
  let step = loading.next();
  while (!step.done) step = loading.next(new Map(step.value.map((request) => [request, read(request)])));
  return [...step.value.stacks.keys(), ...step.value.broken.keys()];
}
