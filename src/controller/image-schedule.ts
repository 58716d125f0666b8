// Runs a node's scheduled registry checks, one stack at a time, and queues the stacks that have a new image.
import { listStacksOnNode } from '../core/spec/fleet-index.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import { formatImage } from '../core/state/image-pin.ts';
import { checkRegistry, type ImageCheckResult, isImageCheckDue } from '../operations/images/check-registry.ts';
import type { ControllerScope, NodeScope } from './scope.ts';

/** How often the controller looks for due checks. */
export const IMAGE_CHECK_MS = 30_000;

/** Never throws. A check that was interrupted stays due. */
export async function runDueImageChecks(scope: NodeScope): Promise<void> {
  const { ctx, revision, queue, reporter, stop, nodes, node } = scope;
  const digests = new Map<string, Promise<string>>();
  for (const stack of revision.snapshot ? listStacksOnNode(revision.snapshot.fleet, node) : []) {
    try {
      if (stop.aborted || !nodes.isReachable(node) || !isImageCheckDue(ctx, stack)) continue;
      const result = await checkRegistry(ctx.forStack(stack), stack.name, digests, stop);
      reportFindings(scope, stack, result.found);
      reportCheck(scope, stack.name, result);
      if (result.found.length > 0 && !stack.onlyNotifiesOfImages) queue.add(stack.name, 'new image');
    } catch (error) {
      if (!stop.aborted) reporter.logInternalError(`checking the images of ${stack.name}`, error);
    }
  }
}

function reportFindings({ reporter }: ControllerScope, stack: LoadedStack, found: ImageCheckResult['found']): void {
  const { name, onlyNotifiesOfImages } = stack;
  const moves = found.map(({ from, to }) => `${to.reference} moved: ${formatImage(from)} → ${formatImage(to)}`);
  if (!onlyNotifiesOfImages) for (const move of moves) reporter.emit(name, 'info', 'ImageFound', move);
  else if (moves.length > 0)
    reporter.emit(name, 'info', 'ImageAvailable', `${moves.join('; ')}; to deploy, run \`windlass apply ${name}\``);
}

function reportCheck({ deps, reporter }: ControllerScope, stack: string, result: ImageCheckResult): void {
  for (const pin of result.newUnfollowed) {
    const message = `\`imageUpdates\` skips ${pin.reference}, because its registry lacks the deployed image ${formatImage(pin)}; to follow the registry, pull the tag and run \`windlass apply ${stack}\``;
    reporter.emit(stack, 'warning', 'ImageNotFollowed', message);
  }
  if (result.newFailures.size > 0) {
    const messages = [...result.newFailures.values()].map(({ message }) => message);
    reporter.emit(stack, 'error', 'ImageCheckFailed', deps.redact(messages.join('; ')));
  }
  if (result.hasRecovered) reporter.emit(stack, 'info', 'ImageCheckRecovered', 'the registry can be read again');
}
