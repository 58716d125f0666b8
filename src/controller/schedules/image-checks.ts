// A node's scheduled registry checks. They run one stack at a time, and queue the stacks that have a new image.
import { listStacksOnNode } from '../../core/spec/fleet-index.ts';
import { listCheckEvents } from '../../operations/images/check-events.ts';
import { checkRegistry, isImageCheckDue } from '../../operations/images/check-registry.ts';
import type { NodeScope } from '../scope.ts';
import type { DueWork } from './due-loop.ts';

export function scheduleImageChecks(scope: NodeScope): DueWork {
  const { ctx, revision, nodes, node } = scope;
  return {
    listMs: 30_000,
    async listDue() {
      const stacks = revision.snapshot ? listStacksOnNode(revision.snapshot.fleet, node) : [];
      const digests = new Map<string, Promise<string>>();
      return stacks
        .filter((stack) => isImageCheckDue(ctx, stack))
        .map(({ name }) => ({
          id: `checking the images of ${name}`,
          lane: 'image check',
          mayStart: () => nodes.isReachable(node),
          run: () => runImageCheck(scope, name, digests),
        }));
    },
  };
}

async function runImageCheck(
  { ctx, revision, queue, reporter, stop }: NodeScope,
  name: string,
  digests: Map<string, Promise<string>>,
): Promise<void> {
  const stack = revision.snapshot?.fleet.stacks.get(name);
  if (!stack || !isImageCheckDue(ctx, stack)) return;
  const result = await checkRegistry(ctx, stack, digests, stop);
  for (const { level, reason, message } of listCheckEvents(stack, result))
    reporter.emit(name, level, reason, ctx.deps.redact(message));
  if (result.found.length > 0 && !stack.onlyNotifiesOfImages) queue.add(name, 'new image');
}
