// Builds a ref resolver for a fixed set of keys whose values are loaded on demand.
import type { RuntimeScheme } from '../core/spec/ref.ts';
import { type RefContext, type RefResolver, unknownRefKeyFault } from './registry.ts';

/** A null or empty value means that the key is valid but currently has no value. */
export type Facts<Key extends string> = Readonly<Partial<Record<Key, string | number | null>>>;
/** Loads the facts for a context, such as those of the stack's node. */
export type FactsLoader<Key extends string> = (context: RefContext) => Facts<Key> | Promise<Facts<Key>>;

export function createFactsResolver<Key extends string>(
  scheme: RuntimeScheme,
  keys: readonly Key[],
  loadFacts: FactsLoader<Key>,
): RefResolver {
  return async (path, context) => {
    const key = keys.find((candidate) => candidate === path);
    if (key === undefined) throw unknownRefKeyFault(scheme, path, keys);
    return String((await loadFacts(context))[key] ?? '');
  };
}
