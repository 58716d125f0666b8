// `windlass get`: shows the conditions of all stacks, or the details of one.
import type { Command } from '../../command.ts';
import { formatStatus, formatStatuses } from '../../views/status.ts';

export const command: Command = {
  path: ['get'],
  aliases: ['status'],
  summary: 'show stack status',
  usage: '[STACK]',
  example: 'windlass get shop',
  arity: [0, 1],
  async run({ io, json, args, openApp }) {
    const app = await openApp('state');
    const now = app.deps.clock.nowMs();
    if (args[0] === undefined) {
      const statuses = app.status();
      if (json)
        io.json(
          statuses.map(({ name, conditions, applied, holds }) => ({
            name,
            conditions,
            holds,
            revision: applied?.revision ?? null,
          })),
        );
      else if (statuses.length > 0) io.print(formatStatuses(io, statuses, now));
      else io.log('no stacks yet; run `windlass apply` or `windlass run`');
    } else {
      const status = await app.getStackStatus(args[0]);
      const [lastRun] = app.history(status.name, 1);
      if (json) io.json({ ...status, lastRun: lastRun ?? null });
      else io.print(formatStatus(io, status, lastRun, now));
    }
    if (!app.controller()) io.log('no controller is running on this state directory; showing the last recorded status');
    return 0;
  },
};
