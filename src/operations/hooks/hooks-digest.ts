// Computes the digest that detects changes to a stack's hooks.
import { createHash } from 'node:crypto';
import type { LoadedStack } from '../../core/spec/loaded.ts';

const digests = new WeakMap<LoadedStack, string>();

/** Hashes the stack's hooks, jobs and backup.yaml. Returns an empty string if it has no hooks and no backup.yaml. */
export function computeHooksDigest(stack: LoadedStack): string {
  const cached = digests.get(stack);
  if (cached !== undefined) return cached;
  const backup = stack.layout.kind === 'app' ? stack.layout.app.texts['backup.yaml'] : undefined;
  const isEmpty = Object.keys(stack.hooks).length === 0 && backup === undefined;
  const digest = isEmpty
    ? ''
    : createHash('sha256')
        .update(JSON.stringify([stack.hooks, stack.jobs, ...(backup === undefined ? [] : [backup])]))
        .digest('hex');
  digests.set(stack, digest);
  return digest;
}
