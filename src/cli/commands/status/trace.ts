// `windlass trace`: traces a container back to the commit that deployed it.
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['trace'],
  summary: 'trace a container to its stack, commit and signer',
  details: 'On Swarm, CONTAINER may also be the name of a service or the ID of a task.',
  usage: 'STACK|CONTAINER',
  example: 'windlass trace shop-web-1',
  arity: [1, 1],
  async run({ io, json, args, openApp }) {
    const traced = await (await openApp('state')).stacks.trace({ subject: args[0] ?? '' });
    const hasTasks = traced.some(({ task }) => task !== undefined);
    if (json) io.json(traced);
    else
      io.table(
        [
          'CONTAINER',
          'SERVICE',
          'STACK',
          ...(hasTasks ? ['SWARM NODE'] : []),
          'IMAGE',
          'COMMIT',
          'SIGNER',
          'AUTHOR',
          'SUBJECT',
        ],
        traced.map((entry) => [
          entry.container,
          entry.service,
          entry.stack || '(unmanaged)',
          ...(hasTasks ? [entry.swarmNode ?? '-'] : []),
          entry.image,
          (entry.restored ? entry.restored.commit : entry.revision)?.slice(0, 12) || '-',
          entry.signer ?? '-',
          entry.author || '-',
          entry.subject,
        ]),
      );
    return 0;
  },
};
