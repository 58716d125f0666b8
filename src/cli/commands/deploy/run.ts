// `windlass run`: runs the controller until it receives a termination signal.

import { UsageError } from '../../../core/usage-error.ts';
import { type Command, durationFlag } from '../../command.ts';
import { openControllerLog, parseLogFormat } from '../../controller-log.ts';
import { EXIT } from '../../exit-codes.ts';
import { keepHeapSmall } from '../../heap-limit.ts';

const POLL_MS = 60_000;
const INTERVAL_MS = 5 * 60_000;
const MIN_INTERVAL_MS = 1_000;

export const command: Command = {
  path: ['run'],
  summary: 'run the controller',
  details: 'Watches the source and the Docker engine, and keeps every stack in sync with the latest commit.',
  usage: '',
  example: 'windlass run --source https://git.example.org/fleet.git',
  arity: [0, 0],
  outputs: [],
  drains: true,
  flags: {
    poll: { type: 'string', value: '60s', help: 'how often to fetch the source' },
    interval: { type: 'string', value: '5m', help: 'how often to resync all stacks' },
    'log-format': { type: 'string', value: 'text|json', help: 'the format of the log on stderr; default: text' },
  },
  async run({ io, flags, open, call }) {
    const log = await openControllerLog(io, parseLogFormat(flags));
    for (const name of ['poll', 'interval'])
      if (durationFlag(flags, name, MIN_INTERVAL_MS) < MIN_INTERVAL_MS)
        throw new UsageError(`--${name} must be at least 1s`);
    keepHeapSmall();
    const { app, pollMs = POLL_MS, intervalMs = INTERVAL_MS } = await open();
    await app.system.runController(
      { pollMs: durationFlag(flags, 'poll', pollMs), intervalMs: durationFlag(flags, 'interval', intervalMs) },
      { ...call, onItem: log },
    );
    return EXIT.done;
  },
};
