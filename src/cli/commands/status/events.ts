// `windlass events`: lists events, oldest first, and with `--follow` streams new ones.

import { oneLine } from '../../../core/escape-text.ts';
import type { StackEvent } from '../../../core/status/event.ts';
import { type Command, countFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

const STYLES = { info: 'dim', warning: 'yellow', error: 'red' } as const;

export const command: Command = {
  path: ['events'],
  summary: 'list stack events',
  details: 'With --follow and -o json, prints one JSON object per line.',
  usage: '[STACK]',
  example: 'windlass events --follow',
  arity: [0, 1],
  remote: true,
  readsController: true,
  flags: {
    follow: { type: 'boolean', short: 'f', help: 'keep printing new events' },
    limit: { type: 'string', value: '50', help: 'number of recent events to show' },
  },
  async run({ io, json, flags, args, openServices, call }) {
    const input = { stack: args[0], limit: countFlag(flags, 'limit', 50) };
    const { stacks } = await openServices('state');
    const printEvent = (event: StackEvent): void => {
      if (json) io.jsonLine(event);
      else {
        const time = new Date(event.atMs).toISOString();
        const level = io.paint(STYLES[event.level], event.level.padEnd(7));
        io.print(`${time} ${level} ${event.stack} ${event.reason} ${oneLine(event.message)}`.trimEnd());
      }
    };
    if (flags['follow']) await stacks.followEvents(input, { ...call, onItem: printEvent });
    else if (json) io.json(await stacks.events(input));
    else for (const event of await stacks.events(input)) printEvent(event);
    return EXIT.done;
  },
};
