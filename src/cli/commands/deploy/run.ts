// `windlass run`: runs the controller until it receives a termination signal.
import { Fault } from '../../../core/fault.ts';
import { type Command, durationFlag, UsageError } from '../../command.ts';
import { openControllerLog, parseLogFormat } from '../../controller-log.ts';
import { keepHeapSmall } from '../../heap-limit.ts';
import { oneLine } from '../../views/table.ts';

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
  async run({ io, flags, open, stop, forceStop }) {
    const log = await openControllerLog(io, parseLogFormat(flags));
    for (const name of ['poll', 'interval'])
      if (durationFlag(flags, name, MIN_INTERVAL_MS) < MIN_INTERVAL_MS)
        throw new UsageError(`--${name} must be at least 1s`);
    keepHeapSmall();
    const { app, pollMs = POLL_MS, intervalMs = INTERVAL_MS } = await open();
    const running = app.controller();
    if (running)
      throw new Fault('LOCK_HELD', `a controller is already running on this state directory: ${running.owner}`);
    const info = (message: string): void => log({ level: 'info', message });
    const controller = app.createController({
      pollMs: durationFlag(flags, 'poll', pollMs),
      intervalMs: durationFlag(flags, 'interval', intervalMs),
      log,
      // Log the progress of hook steps, because they can take a long time.
      progress: (stack) => ({
        onNote: (_phase, _target, step, _slot, line) => {
          if (step.endsWith('-hooks')) log({ level: 'info', stack, message: oneLine(line) });
        },
      }),
    });
    await controller.start();
    // The first fetch may choose the ref.
    info(`watching ${app.deps.source.spec.url} ${app.deps.source.spec.ref}`);
    info('ready');
    const abortWork = (): void => controller.abort();
    forceStop.addEventListener('abort', abortWork, { once: true });
    if (forceStop.aborted) abortWork();
    if (!stop.aborted)
      await new Promise<void>((resolve) => stop.addEventListener('abort', () => resolve(), { once: true }));
    info('stopping after running work finishes; signal again to stop immediately');
    await controller.stop();
    info('stopped; `windlass run` resumes any unfinished work');
    return 0;
  },
};
