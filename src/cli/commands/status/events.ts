// `windlass events`: lists events, oldest first, and with `--follow` streams new ones.
import type { StackEvent } from '../../../core/status/event.ts';
import { type Command, countFlag } from '../../command.ts';
import { oneLine } from '../../views/table.ts';

const POLL_MS = 200;
const STYLES = { info: 'dim', warning: 'yellow', error: 'red' } as const;

export const command: Command = {
  path: ['events'],
  summary: 'list stack events',
  details: 'With --follow and -o json, prints one JSON object per line.',
  usage: '[STACK]',
  example: 'windlass events --follow',
  arity: [0, 1],
  flags: {
    follow: { type: 'boolean', short: 'f', help: 'keep printing new events' },
    limit: { type: 'string', value: '50', help: 'number of recent events to show' },
  },
  async run({ io, json, flags, args, openApp, stop }) {
    const limit = countFlag(flags, 'limit', 50);
    const app = await openApp('state');
    const filter = args[0] === undefined ? {} : { stack: args[0] };
    const follow = flags['follow'] === true;
    const printEvent = (event: StackEvent): void => {
      if (json) io.jsonLine(event);
      else {
        const time = new Date(event.atMs).toISOString();
        const level = io.paint(STYLES[event.level], event.level.padEnd(7));
        io.print(`${time} ${level} ${event.stack} ${event.reason} ${oneLine(event.message)}`.trimEnd());
      }
    };
    const events = app.events({ ...filter, limit });
    if (events.length === 0 && args[0] !== undefined) await app.getStackStatus(args[0]);
    if (json && !follow) io.json(events);
    else for (const event of events) printEvent(event);
    let lastSeq = events.at(-1)?.seq ?? 0;
    while (follow && !stop.aborted) {
      await app.deps.clock.sleep(POLL_MS, stop).catch(() => {});
      if (stop.aborted) break;
      for (const event of app.events({ ...filter, afterSeq: lastSeq })) {
        lastSeq = event.seq;
        printEvent(event);
      }
    }
    return 0;
  },
};
