// Runs a node's scheduled registry checks, one stack at a time, and queues the stacks that have a new image.
import { listStacksOnNode } from '../core/spec/fleet-index.ts';
import { listCheckEvents } from '../operations/images/check-events.ts';
import { checkRegistry, isImageCheckDue } from '../operations/images/check-registry.ts';
import type { NodeScope } from './scope.ts';

/** Never throws. A check that was interrupted stays due. */
export async function runDueImageChecks(scope: NodeScope): Promise<void> {
  const { ctx, revision, queue, reporter, stop, nodes, node } = scope;
  const digests = new Map<string, Promise<string>>();
  for (const stack of revision.snapshot ? listStacksOnNode(revision.snapshot.fleet, node) : []) {
    try {
      if (stop.aborted || !nodes.isReachable(node) || !isImageCheckDue(ctx, stack)) continue;
      const result = await checkRegistry(ctx, stack, digests, stop);
      for (const { level, reason, message } of listCheckEvents(stack, result))
        reporter.emit(stack.name, level, reason, ctx.deps.redact(message));
      if (result.found.length > 0 && !stack.onlyNotifiesOfImages) queue.add(stack.name, 'new image');
    } catch (error) {
      if (!stop.aborted) reporter.logInternalError(`checking the images of ${stack.name}`, error);
    }
  }
}
