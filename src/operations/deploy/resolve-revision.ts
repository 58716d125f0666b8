// Resolves a stack at another commit than the one that is being planned or deployed.
import type { OperationContext } from '../context.ts';
import type { Version } from '../links/host-names.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { Resolver } from '../resolve/resolver.ts';

/**
 * Uses a scratch copy of the state, so that the stored result of the planned revision is not overwritten. Returns null
 * if the commit is lost or lacks the stack.
 */
export async function resolveRevision(
  ctx: OperationContext,
  name: string,
  commit: string | undefined,
): Promise<Version | null> {
  const snapshot = commit ? await ctx.reader.read(commit).catch(ignoreUnresolved) : null;
  const stack = snapshot?.fleet.stacks.get(name);
  if (!snapshot || !stack) return null;
  const { deps } = ctx.forStack(name);
  const resolver = new Resolver({ ...deps, ...deps.state.openScratchCopy() });
  return { stack, snapshot, resolved: await resolver.resolve(stack, snapshot, undefined, { allowBlocked: true }) };
}
