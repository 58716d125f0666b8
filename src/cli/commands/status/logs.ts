// `windlass logs`: prints the logs of a stack's containers, with secrets redacted.
import type { ContainerLogLine } from '../../../app/stacks/logs.ts';
import { parseMoment } from '../../../core/spec/moment.ts';
import { type Command, countFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const command: Command = {
  path: ['logs'],
  summary: 'print the container logs of a stack or service',
  details: 'Merges the containers in time order. With -o json, prints one JSON object per line.',
  usage: 'STACK [SERVICE]',
  example: 'windlass logs shop web --tail 100',
  arity: [1, 2],
  remote: true,
  readsController: true,
  flags: {
    tail: { type: 'string', value: '50', help: 'number of lines to show per container; 10000 with --since' },
    since: { type: 'string', value: 'TIME', help: 'only lines since an ISO time, or a duration ago such as 10m' },
    timestamps: { type: 'boolean', short: 't', help: 'show the time of each line, in UTC' },
    follow: { type: 'boolean', short: 'f', help: 'keep printing new lines' },
  },
  async run({ io, json, flags, args: [stack = '', service], openServices, call }) {
    const since = textFlag(flags, 'since');
    const tail = countFlag(flags, 'tail', since === undefined ? 50 : 10_000);
    const app = await openServices('state');
    const sinceMs = since === undefined ? undefined : parseMoment('--since', since, app.system.nowMs(), 'ago');
    const print = ({ container, line, atMs }: ContainerLogLine): void => {
      const time = flags['timestamps'] && atMs ? `${io.paint('dim', new Date(atMs).toISOString())} ` : '';
      io.print(`${time}${io.paint('cyan', container)} | ${line}`);
    };
    await app.stacks.logs(
      { stack, service, tail, sinceMs, follow: flags['follow'] === true },
      { ...call, onItem: (item) => (json ? io.jsonLine(item) : print(item)) },
    );
    return EXIT.done;
  },
};
