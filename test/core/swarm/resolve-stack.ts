// Resolves one stack without deploying it, for the tests of the translation to Swarm.
import type { Diagnostic } from '../../../src/core/spec/diagnostic.ts';
import { InvalidStack } from '../../../src/operations/resolve/invalid-stack.ts';
import type { Resolved } from '../../../src/operations/resolve/resolved.ts';
import { Resolver } from '../../../src/operations/resolve/resolver.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';

export const SWARM_STACK = 'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\n';

/** The paths of `files` start in the stack's folder. `resolved` is null if the stack is invalid. */
export async function resolveStack(
  sim: SimEnvironment,
  name: string,
  files: Readonly<Record<string, string>>,
): Promise<{ readonly resolved: Resolved | null; readonly diagnostics: readonly Diagnostic[] }> {
  const entries = Object.entries({ 'stack.yaml': SWARM_STACK, ...files });
  sim.source.push(Object.fromEntries(entries.map(([path, text]) => [`stacks/${name}/${path}`, text])));
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  const stack = snapshot.fleet.stacks.get(name);
  if (!stack) return { resolved: null, diagnostics: snapshot.fleet.broken.get(name) ?? [] };
  try {
    const resolved = await new Resolver(sim.deps).resolve(stack, snapshot);
    return { resolved, diagnostics: resolved.diagnostics };
  } catch (error) {
    if (!(error instanceof InvalidStack)) throw error;
    return { resolved: null, diagnostics: error.diagnostics };
  }
}
