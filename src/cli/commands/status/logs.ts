// `windlass logs`: prints the logs of a stack's containers, with secrets redacted.
import { type Command, countFlag } from '../../command.ts';

export const command: Command = {
  path: ['logs'],
  summary: 'print the container logs of a stack or service',
  details: 'With -o json, prints one JSON object per line.',
  usage: 'STACK [SERVICE]',
  example: 'windlass logs shop web --tail 100',
  arity: [1, 2],
  flags: {
    tail: { type: 'string', value: '50', help: 'number of lines to show per container' },
    follow: { type: 'boolean', short: 'f', help: 'keep printing new lines' },
  },
  async run({ io, json, flags, args, openApp, stop }) {
    const options = { tail: countFlag(flags, 'tail', 50), follow: flags['follow'] === true, signal: stop };
    const app = await openApp('state');
    await app.logs(args[0] ?? '', args[1], options, (container, line) =>
      json ? io.jsonLine({ container, line }) : io.print(`${io.paint('cyan', container)} | ${line}`),
    );
    return 0;
  },
};
