// `windlass stack cancel`: ends the slow work that runs on a stack.
import { oneLine } from '../../../core/escape-text.ts';
import { nameActivity } from '../../../core/status/activity.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['stack', 'cancel'],
  summary: 'end a running backup, drill, rehearsal or job',
  details:
    'Waits until the work has cleaned up: a backup starts the services that it has stopped, and runs its `always` actions. A schedule goes on at its next time. Deploys, migrations and restores are not cancelled.',
  usage: 'STACK',
  example: 'windlass stack cancel shop',
  arity: [1, 1],
  remote: true,
  async run({ io, json, args: [stack = ''], openServices, call }) {
    const result = await (await openServices('state')).stacks.cancel({ stack }, call);
    if (json) io.json(result);
    io.log(
      result.cancelled.length === 0
        ? `nothing to cancel: ${stack} runs no backup, drill, rehearsal or job`
        : `cancelled ${oneLine(result.cancelled.map(nameActivity).join(' and '))} of ${stack}`,
    );
    return 0;
  },
};
