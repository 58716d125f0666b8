// `windlass resolve`: chooses between a service's version of a mounted file and git's.

import { oneLine } from '../../../core/escape-text.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['resolve'],
  summary: 'resolve file conflicts between a service and git',
  usage: 'STACK [FILE...] --keep service|git',
  example: 'windlass resolve proxy acme.json --keep service',
  arity: [1, Number.POSITIVE_INFINITY],
  flags: {
    keep: {
      type: 'string',
      value: 'service|git',
      help: "the version to use; the service's version is saved either way",
    },
  },
  async run({ io, json, flags, args, openApp, call }) {
    const [stack = '', ...paths] = args;
    const side = flags['keep'];
    if (side !== 'service' && side !== 'git')
      throw new UsageError('choose a version with --keep service or --keep git');
    const app = await openApp('state');
    const result = await app.deployments.resolveFiles({ stack, side, paths }, call);
    const { files } = result;
    if (json) io.json(result);
    else
      for (const { path, copy } of files)
        io.print(
          oneLine(`${path}: keeping the ${side} version${copy ? `; the service's version is saved as ${copy}` : ''}`),
        );
    if (files.length === 0) io.log(`${stack} has no file conflicts`);
    else
      io.log(
        (await app.system.controller())
          ? `the controller reconciles ${stack} next`
          : `run \`windlass apply ${stack}\` to deploy`,
      );
    return 0;
  },
};
