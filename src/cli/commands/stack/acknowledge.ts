// `windlass stack acknowledge`: confirms that the operator knows of the data that a stack has left behind.
import { oneLine } from '../../../core/escape-text.ts';
import { plural } from '../../../core/plural.ts';
import type { Command } from '../../command.ts';

export const command: Command = {
  path: ['stack', 'acknowledge'],
  summary: 'stop showing the data that a stack has left behind',
  details:
    'The data stays where it is. Only what the stack wrote during a failed restore is then deleted, once it is seven days old. If there is other data too, those writes need a second acknowledgement.',
  usage: 'STACK',
  example: 'windlass stack acknowledge shop',
  arity: [1, 1],
  remote: true,
  async run({ io, json, args, openServices }) {
    const stack = args[0] ?? '';
    const result = await (await openServices('state')).stacks.acknowledge({ stack });
    const { acknowledged, remaining = [] } = result;
    if (json) io.json(result);
    else for (const { message } of acknowledged) io.print(oneLine(message));
    for (const { message } of remaining) io.log(`not acknowledged: ${oneLine(message)}`);
    if (remaining.length > 0) io.log('to let those writes expire too, run this command again');
    io.log(
      acknowledged.length === 0
        ? `${stack} has left no data behind`
        : `acknowledged ${plural(acknowledged.length, 'location')}; nothing was deleted${acknowledged.some(({ kind }) => kind === 'undone') ? ' yet' : ''}`,
    );
    return 0;
  },
};
