// `windlass run`: runs the controller until it receives a termination signal, or for one pass.

import type { PassProblem } from '../../../app/system/run-controller.ts';
import type { Log } from '../../../core/status/log-entry.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, durationFlag } from '../../command.ts';
import { openControllerLog, parseLogFormat } from '../../controller-log.ts';
import { EXIT, getPassExitCode } from '../../exit-codes.ts';
import { keepHeapSmall } from '../../heap-limit.ts';

const POLL_MS = 60_000;
const INTERVAL_MS = 5 * 60_000;
const MIN_INTERVAL_MS = 1_000;

export const command: Command = {
  path: ['run'],
  summary: 'run the controller',
  details:
    'Watches the source and the Docker engine, and keeps every stack in sync with the latest commit. With --once, it does all the work that is due and exits: 0 if the fleet is in sync, 1 after a failure, 2 if a change must wait, 5 if the commit is refused, and 6 if another process holds a lock.',
  usage: '',
  example: 'windlass run --source https://git.example.org/fleet.git',
  arity: [0, 0],
  outputs: [],
  drains: true,
  flags: {
    once: { type: 'boolean', help: 'do one pass and exit, for cron or a systemd timer' },
    check: { type: 'boolean', help: 'only check that the controller can start with these settings' },
    poll: { type: 'string', value: '60s', help: 'how often to fetch the source' },
    interval: { type: 'string', value: '5m', help: 'how often to resync all stacks' },
    listen: { type: 'string', value: 'HOST:PORT', help: 'serve the dashboard, API, webhook and metrics here' },
    'log-format': { type: 'string', value: 'text|json', help: 'the format of the log on stderr; default: text' },
  },
  async run({ io, flags, open, call }) {
    const log = await openControllerLog(io, parseLogFormat(flags));
    for (const name of ['poll', 'interval']) {
      if (flags['once'] && flags[name] !== undefined)
        throw new UsageError(`--${name} has no effect with --once: remove one of them`);
      if (durationFlag(flags, name, MIN_INTERVAL_MS) < MIN_INTERVAL_MS)
        throw new UsageError(`--${name} must be at least 1s`);
    }
    if (flags['once'] && flags['listen'] !== undefined)
      throw new UsageError('--listen has no effect with --once: remove one of them');
    const {
      app,
      pollMs,
      intervalMs = INTERVAL_MS,
      schedule,
      startServer,
      checkServer,
      recordSettings,
    } = await open('controller');
    if (flags['check']) {
      if (!flags['once']) await checkServer?.();
      log({ level: 'info', message: 'the settings are valid' });
      return EXIT.done;
    }
    keepHeapSmall();
    await recordSettings?.();
    if (flags['once']) return reportPass(await app.system.runControllerOnce({ ...call, onItem: log }), log);
    // A schedule replaces the default polling, which would otherwise deploy every commit before its time.
    const isPolling = schedule === undefined || pollMs !== undefined || flags['poll'] !== undefined;
    // The server starts first, so that health probes are answered during recovery and the first fetch.
    const server = await startServer?.({ log, stop: call.stop, forceStop: call.signal });
    try {
      await app.system.runController(
        {
          pollMs: isPolling ? durationFlag(flags, 'poll', pollMs ?? POLL_MS) : null,
          intervalMs: durationFlag(flags, 'interval', intervalMs),
          ...(schedule && { schedule }),
        },
        { ...call, onItem: log },
      );
    } finally {
      await server?.close();
    }
    return EXIT.done;
  },
};

function reportPass(problems: readonly PassProblem[], log: Log): number {
  const code = getPassExitCode(problems);
  log({ level: 'info', message: code === EXIT.done ? 'pass finished' : 'pass finished with unfinished work:' });
  for (const { kind, ...entry } of problems) log({ level: kind === 'pending' ? 'info' : 'error', ...entry });
  return code;
}
