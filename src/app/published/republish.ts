// Publishes the status document after a command has changed what it describes.

import { asFault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Call } from '../call.ts';
import { findController } from '../system/controller-link.ts';

const isCall = (value: unknown): value is Call => typeof value === 'object' && value !== null && 'note' in value;

/**
 * Wraps a service method so that the status document is published after it. A failed push is only a warning, and never
 * changes the result. `force` is for work that changes the archive store without leaving a record in the state.
 */
export function thenPublish<Args extends unknown[], Result>(
  useCase: (ctx: OperationContext, ...args: Args) => Promise<Result>,
  { force = false } = {},
): (ctx: OperationContext, ...args: Args) => Promise<Result> {
  return async (ctx, ...args) => {
    try {
      return await useCase(ctx, ...args);
    } finally {
      if (ctx.deps.statusWriter) await publish(ctx, args.find(isCall), force);
    }
  };
}

async function publish(ctx: OperationContext, call: Call | undefined, force: boolean): Promise<void> {
  // If the last push failed and a controller is running, the controller is already retrying. The command would only
  // wait for the same timeout.
  if (ctx.deps.state.source.statusPublication.get()?.failure && findController(ctx)) return;
  const { publishStatus } = await import('../../operations/published/publish-status.ts');
  const failure = await publishStatus(ctx, { signal: call?.stop ?? new AbortController().signal, force }).then(
    (result) => result.failure,
    (error: unknown) => `cannot publish the status document: ${asFault(error, 'FILES_FAILED').message}`,
  );
  if (failure !== null) call?.note(`warning: ${failure}`);
}
