// `windlass notify test`: sends a test message to the receivers of notifications.
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';

export const test: Command = {
  path: ['notify', 'test'],
  summary: 'send a test message to the notification receivers',
  details:
    'Sends one message to each receiver under `notify` in windlass.yaml, or only to NAME, whatever its `levels` and `stacks`. It needs no running controller, does not retry, and exits with 1 if a receiver fails.',
  usage: '[NAME]',
  example: 'windlass notify test phone',
  arity: [0, 1],
  async run({ io, json, args, openApp, call }) {
    const results = await (await openApp('state')).system.testReceivers({ name: args[0] }, call);
    if (json) io.json(results);
    else
      for (const { name, kind, error } of results)
        io.print(`${name} (${kind}): ${error ? `failed: ${error}` : 'delivered'}`);
    return results.every(({ ok }) => ok) ? EXIT.done : EXIT.failed;
  },
};
