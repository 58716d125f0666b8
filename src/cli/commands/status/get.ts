// `windlass get`: shows the conditions of all stacks, or the details of one.
import { relative } from 'node:path';
import type { HostFacts } from '../../../app/published/inspect-host.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type CommandContext, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatStatus, formatStatuses } from '../../views/status.ts';

const ONLY_A_CLONE = 'no stack is deployed from this machine';
const ASK_THE_SERVER =
  "to see the fleet's stacks, pass --server URL with the address of its dashboard, or run this on the controller's host";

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
      if (isClone && !host.hasSource) throw new UsageError(`${ONLY_A_CLONE}\n  help     ${ASK_THE_SERVER}`);
      const status = await app.stacks.get({ stack, removed });
      if (json) io.json(status);
      else io.print(formatStatus(io, status, app.system.nowMs()));
    }
    if (isClone) io.log(`${ONLY_A_CLONE}; ${ASK_THE_SERVER}`);
    else if (!(await app.system.controller()))
      io.log('no controller is running on this state directory; showing the last recorded status');
    return EXIT.done;
  },
};

/**
 * Whether this looks like a laptop: the working directory is in a clone, and nothing has made this machine a server. A
 * windlass.yaml that is committed came with the clone, so it does not count.
 */
async function isOnlyAClone(context: CommandContext, { isUsed, hasSource, settingsPath }: HostFacts): Promise<boolean> {
  const clone = isUsed ? null : await context.clone?.().catch(ignoreFault);
  // A clone with several remotes and no origin throws.
  if (!clone || (await clone.remote().catch(() => true)) === null) return false;
  if (!hasSource || settingsPath === null) return true;
  if (!isStrictlyWithin(settingsPath, clone.folder)) return false;
  const { commit } = await clone.head();
  return commit !== null && (await clone.file(commit, relative(clone.folder, settingsPath))) !== null;
}
