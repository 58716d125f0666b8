// Renders the Compose project of a stack.
import { awaitAll } from '../../core/async/concurrency.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import { maskModel } from '../../operations/resolve/mask-model.ts';
import type { Detailed, StackInput } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { createUnknownStackFault } from './lookup.ts';

/**
 * Returns the resolved Compose project, with secrets masked. `details` has the stack's warnings, and the errors that
 * prevent a deploy but not the rendering.
 */
export async function renderStack(
  ctx: OperationContext,
  { stack: name }: StackInput,
): Promise<Detailed<unknown, readonly Diagnostic[]>> {
  // Compose's version is read while the fleet loads, to save time. An error is ignored here, because the resolver asks
  // for the version again and reports the failure.
  const [newest] = await awaitAll([fetchFleet(ctx), ctx.deps.engine.composeVersion().catch(() => {})]);
  const requestStack = listRequestStacks(ctx.deps, newest.fleet).find((applied) => applied.stack === name);
  const snapshot = requestStack ? await ctx.reader.read(requestStack.revision) : newest;
  const stack = snapshot.fleet.stacks.get(name);
  const errors = snapshot.fleet.broken.get(name);
  if (!stack) throw errors ? new InvalidStack(errors) : createUnknownStackFault(ctx, name, snapshot);
  const resolved = await ctx.forStack(stack).resolver.resolve(stack, snapshot, undefined, {
    closed: true,
    allowBlocked: true,
  });
  return {
    result: maskModel(await resolved.modelText(), resolved.desired, ctx.deps.redact),
    details: resolved.diagnostics,
  };
}
