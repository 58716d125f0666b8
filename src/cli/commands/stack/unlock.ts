// `windlass unlock`: lists leases, or breaks one whose process has exited.

import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['unlock'],
  summary: "list locks, or release a stack's stale lock",
  usage: '[STACK]',
  example: 'windlass unlock shop',
  arity: [0, 1],
  flags: { force: { type: 'boolean', help: 'release the lock even if its process may still be running' } },
  async run({ io, json, flags, args, openApp }) {
    const [stack] = args;
    if (stack === undefined && flags['force']) throw new UsageError('--force requires a stack name');
    const app = await openApp('state');
    if (stack !== undefined) {
      const result = await app.system.unlock({ stack, force: flags['force'] === true });
      if (json) io.json(result);
      io.log(result.unlocked ? `${stack} is unlocked` : `${stack} was not locked`);
      return 0;
    }
    const leases = await app.system.locks();
    if (json) io.json(leases);
    else if (leases.length === 0) io.log('nothing is locked');
    else
      io.table(
        ['LEASE', 'OWNER', 'STATE'],
        leases.map((lease) => [lease.name, lease.owner, lease.state]),
      );
    return 0;
  },
};
