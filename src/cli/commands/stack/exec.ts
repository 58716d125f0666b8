// `windlass stack exec`: runs a command in a service, on the stack's node.
import { Fault } from '../../../core/fault.ts';
import { identifyCaller } from '../../caller.ts';
import { type Command, textFlag } from '../../command.ts';

export const command: Command = {
  path: ['stack', 'exec'],
  summary: "run a command in a service's container",
  details:
    'Passes on the terminal, the input, the output and the exit code. Secrets in the output are not redacted. The history records who ran a command, but not the command.',
  usage: 'STACK SERVICE -- COMMAND…',
  example: 'windlass stack exec shop web -- sh',
  arity: [3, Number.POSITIVE_INFINITY],
  outputs: [],
  flags: {
    new: { type: 'boolean', help: 'use a new container, which also works while the service is down' },
    user: { type: 'string', value: 'USER', help: "run as this user instead of the service's" },
    'no-tty': { type: 'boolean', short: 'T', help: 'give the command no terminal, even if this is one' },
  },
  async run({ io, env, flags, args: [stack = '', service = '', ...command], openApp, call, stop }) {
    const app = await openApp('state');
    const { in: stdin, out: stdout, err: stderr } = io.rawStreams;
    const openTty = (onSize: (columns: number, rows: number) => void): void => {
      stdin.setRawMode(true);
      stdout.on('resize', () => onSize(stdout.columns, stdout.rows)).emit('resize');
    };
    const terminal = { stdin, stdout, stderr, ...(stdin.isTTY && stdout.isTTY && !flags['no-tty'] && { openTty }) };
    // The command is cancelled when the terminal closes. Otherwise a shell would keep running in the container.
    const closed = new AbortController();
    const onClosed = (): void => closed.abort(new Fault('CANCELLED', 'the terminal or the input was closed'));
    process.on('SIGHUP', onClosed);
    stdin.on('error', onClosed);
    try {
      return await app.jobs.exec(
        { stack, service, command, terminal, user: textFlag(flags, 'user') ?? null, isNew: flags['new'] === true },
        { ...call, signal: AbortSignal.any([stop, closed.signal]), trigger: identifyCaller(env) },
      );
    } finally {
      process.off('SIGHUP', onClosed);
      if (stdin.isRaw) stdin.setRawMode(false);
      // An open pipe would keep this process alive.
      stdin.unref?.();
    }
  },
};
