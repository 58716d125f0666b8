// `windlass get`: shows the conditions of all stacks, or the details of one.
import { UsageError } from '../../../core/usage-error.ts';
import { CLONE_HINT, createCloneError, isOnlyAClone } from '../../clone-hint.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatStatus, formatStatuses } from '../../views/status.ts';

export const command: Command = {
  path: ['get'],
  aliases: ['status'],
  summary: 'show stack status',
  usage: '[STACK]',
  example: 'windlass get shop',
  arity: [0, 1],
  remote: true,
  flags: {
    node: { type: 'string', value: 'NAME', help: 'list only the stacks of this node' },
    removed: { type: 'boolean', help: 'include the removed stacks whose data is kept' },
  },
  async run(context) {
    const {
      io,
      json,
      flags,
      args: [stack],
      openServices,
      isRemote,
    } = context;
    const node = textFlag(flags, 'node');
    if (stack !== undefined && node !== undefined)
      throw new UsageError('--node filters the list; name one stack as NAME@NODE instead');
    const removed = flags['removed'] === true;
    const app = await openServices('state');
    const host = isRemote ? null : await (await context.openApp('state')).system.inspectHost();
    const isClone = host !== null && (await isOnlyAClone(context, host));
    if (stack === undefined) {
      // People always see the data of removed stacks, below the table.
      const stacks = await app.stacks.list({ node, removed: removed || !json });
      if (json) io.json(stacks);
      else if (stacks.length > 0) io.print(formatStatuses(io, stacks, app.system.nowMs(), removed));
      else if (node !== undefined) io.log(`node ${node} has no stacks`);
      else if (isRemote) io.log('the controller has no stacks yet');
      else if (!isClone) io.log('no stacks yet; run `windlass apply` or `windlass run`');
    } else {
      if (isClone && !host.hasSource) throw createCloneError();
      const status = await app.stacks.get({ stack, removed });
      if (json) io.json(status);
      else io.print(formatStatus(io, status, app.system.nowMs()));
    }
    if (isClone) io.log(CLONE_HINT);
    else if (!(await app.system.controller()))
      io.log('no controller is running on this state directory; showing the last recorded status');
    return EXIT.done;
  },
};
