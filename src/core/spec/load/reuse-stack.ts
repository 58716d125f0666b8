// Keeps one object for a stack for as long as commits leave it unchanged.
import type { LoadedStack } from '../loaded.ts';
import type { LoadContext } from './context.ts';

/**
 * Returns the object of an earlier load if it is equal. Snapshots then share their memory, and the controller sees at
 * once which stacks a commit changed. The stack was validated in full, so this cannot hide a change.
 */
export function reuseStack(ctx: LoadContext, stack: LoadedStack): LoadedStack {
  const key = `stack ${stack.name} ${stack.sourceDigest}`;
  const earlier = ctx.getCached<LoadedStack>(key);
  if (earlier && isSame(earlier, stack)) return earlier;
  ctx.cacheIfReadable(key, stack, []);
  return stack;
}

const isPlain = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' &&
  value !== null &&
  (Array.isArray(value) || [Object.prototype, null].includes(Object.getPrototypeOf(value)));

/** Unlike in `isDeepStrictEqual`, the order of keys counts, because digests depend on it. */
function isSame(a: unknown, b: unknown): boolean {
  if (Object.is(a, b)) return true;
  if (!isPlain(a) || !isPlain(b) || Array.isArray(a) !== Array.isArray(b)) return false;
  const keys = Object.keys(a);
  const otherKeys = Object.keys(b);
  return keys.length === otherKeys.length && keys.every((key, at) => key === otherKeys[at] && isSame(a[key], b[key]));
}
