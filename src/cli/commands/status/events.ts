// `windlass events`: lists events, oldest first, and with `--follow` streams new ones.

import type { EventsInput } from '../../../app/stacks/events.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { parseMoment } from '../../../core/spec/moment.ts';
import type { StackEvent } from '../../../core/status/event.ts';
import { EVENT_LEVELS } from '../../../core/status/event-filter.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, countFlag, type Flags, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

const STYLES = { info: 'dim', warning: 'yellow', error: 'red' } as const;

function readFilterFlags(flags: Flags): Pick<EventsInput, 'level' | 'search' | 'beforeSeq'> {
  const levelName = textFlag(flags, 'level');
  const level = EVENT_LEVELS.find((known) => known === levelName);
  if (level !== levelName) throw new UsageError(`--level takes info, warning or error, not ${levelName}`);
  const before = textFlag(flags, 'before');
  if (before !== undefined && !/^\d{1,15}$/.test(before))
    throw new UsageError(`--before takes the number of an event, not ${before}; for a time, use --until`);
  if (flags['follow'] && (before !== undefined || flags['until'] !== undefined))
    throw new UsageError('--follow prints new events, so it does not work with --until or --before');
  return { level, search: textFlag(flags, 'search'), beforeSeq: before === undefined ? undefined : Number(before) };
}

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
    level: { type: 'string', value: 'LEVEL', help: 'only events of this level or above: info, warning or error' },
    search: { type: 'string', value: 'WORDS', help: 'only events with these words, or of this commit' },
    since: { type: 'string', value: 'TIME', help: 'only events since an ISO time, or a duration ago such as 10m' },
    until: { type: 'string', value: 'TIME', help: 'only events until an ISO time, or a duration ago' },
    before: { type: 'string', value: 'SEQ', help: 'only events before the one with this number' },
  },
  async run({ io, json, flags, args, openServices, call }) {
    const filter = { ...readFilterFlags(flags), stack: args[0], limit: countFlag(flags, 'limit', 50) };
    const { stacks, system } = await openServices('state');
    const readTime = (name: string): number | undefined => {
      const time = textFlag(flags, name);
      return time === undefined ? undefined : parseMoment(`--${name}`, time, system.nowMs(), 'ago');
    };
    const input = { ...filter, sinceMs: readTime('since'), untilMs: readTime('until') };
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
    else {
      const events = await stacks.events(input);
      for (const event of events) printEvent(event);
      const oldestSeq = events[0]?.seq ?? 0;
      if (events.length === input.limit && oldestSeq > 1) call.note(`for older events, use --before ${oldestSeq}`);
    }
    return EXIT.done;
  },
};
