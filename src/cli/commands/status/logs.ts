// `windlass logs`: prints the logs of a stack's containers, with secrets redacted.
import { type Command, countFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const command: Command = {
  path: ['logs'],
  summary: 'print the container logs of a stack or service',
  details: 'With -o json, prints one JSON object per line.',
  usage: 'STACK [SERVICE]',
  example: 'windlass logs shop web --tail 100',
  arity: [1, 2],
  remote: true,
  flags: {
    tail: { type: 'string', value: '50', help: 'number of lines to show per container' },
    follow: { type: 'boolean', short: 'f', help: 'keep printing new lines' },
  },
  async run({ io, json, flags, args: [stack = '', service], openServices, call }) {
    const input = { stack, service, tail: countFlag(flags, 'tail', 50), follow: flags['follow'] === true };
    const app = await openServices('state');
    await app.stacks.logs(input, {
      ...call,
      onItem: (item) => (json ? io.jsonLine(item) : io.print(`${io.paint('cyan', item.container)} | ${item.line}`)),
    });
    return EXIT.done;
  },
};
