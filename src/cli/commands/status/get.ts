// `windlass get`: shows the conditions of all stacks, or the details of one.
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatStatus, formatStatuses } from '../../views/status.ts';

export const command: Command = {
  path: ['get'],
  aliases: ['status'],
  summary: 'show stack status',
  usage: '[STACK]',
  example: 'windlass get shop',
  arity: [0, 1],
  async run({ io, json, args: [stack], openApp }) {
    const app = await openApp('state');
    if (stack === undefined) {
      const stacks = await app.stacks.list();
      if (json) io.json(stacks);
      else if (stacks.length > 0) io.print(formatStatuses(io, stacks, app.system.nowMs()));
      else io.log('no stacks yet; run `windlass apply` or `windlass run`');
    } else {
      const status = await app.stacks.get({ stack });
      if (json) io.json(status);
      else io.print(formatStatus(io, status, app.system.nowMs()));
    }
    if (!(await app.system.controller()))
      io.log('no controller is running on this state directory; showing the last recorded status');
    return EXIT.done;
  },
};
