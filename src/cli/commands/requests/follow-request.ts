// Shows the progress of a request on the controller's host, and how it ended.

import type { FollowedRequest } from '../../../app/requests/follow.ts';
import { oneLine } from '../../../core/escape-text.ts';
import type { CommandContext } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withHiddenSteps } from '../../transfer-line.ts';

const UNFINISHED: Readonly<Record<Exclude<FollowedRequest['end'], 'finished'>, string>> = {
  'no-controller': 'no controller is running here, so the request waits until one starts',
  unseen: 'the controller has not found the request on its branch; `windlass get` shows whether it can fetch',
  pending: 'the request has not started, and may still run',
  stopped: 'stopped waiting, which does not cancel the request',
};

/** Returns the exit code, and the fields for `-o json`. `shown` are the lines of the account that the user has read. */
export async function followRequest(
  context: CommandContext,
  id: string,
  shown: readonly string[] = [],
): Promise<{ readonly exitCode: number; readonly outcome: { state: string; reason: string; detail: string } }> {
  const { io, openApp } = context;
  const { requests } = await openApp('state');
  const { snapshot, end, undo, account } = await withHiddenSteps(
    context,
    (call) => requests.follow({ id }, call),
    (followed) => followed.snapshot?.state !== 'succeeded',
  );
  const { state, reason, detail } = snapshot ?? { state: 'unknown', reason: '', detail: '' };
  const outcome = { state, reason, detail };
  if (end !== 'finished') {
    io.log(`${UNFINISHED[end]}\n  follow   windlass requests ${id} --wait\n  cancel   windlass withdraw ${id} --push`);
    return { exitCode: EXIT.failed, outcome };
  }
  const hasSucceeded = state === 'succeeded';
  const unseen = account?.lines.filter((line) => !shown.includes(line)) ?? [];
  if (hasSucceeded && unseen.length > 0)
    io.log(['from the plan that ran:', ...unseen.map((line) => `  ${oneLine(line)}`)].join('\n'));
  if (hasSucceeded && undo)
    io.log(`to undo it: windlass request restore ${undo.stack} --archive ${undo.archive.slice(0, 12)}`);
  if (!hasSucceeded) io.log(`\`windlass requests ${id}\` shows the details`);
  io.log(`${io.stderrPainter.paint(hasSucceeded ? 'green' : 'red', state)}: ${oneLine(detail || reason)}`);
  const hasRun = state === 'failed' || state === 'indeterminate';
  return { exitCode: hasSucceeded ? EXIT.done : hasRun ? EXIT.failed : EXIT.refused, outcome };
}
