// `windlass hooks log`: prints the stored output of a hook phase's last run.

import { oneLine } from '../../../core/escape-text.ts';
import type { Command } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { parseHookPhase } from './parse-phase.ts';

export const log: Command = {
  path: ['hooks', 'log'],
  summary: "print the output of a hook phase's last run",
  details: 'ACTION selects one action by its number. Secrets are redacted.',
  usage: 'STACK PHASE [ACTION]',
  example: 'windlass hooks log sso post_update 1',
  arity: [2, 3],
  remote: true,
  readsController: true,
  async run({ io, json, args, openServices }) {
    const [stack = '', phaseName = '', action] = args;
    const phase = parseHookPhase(phaseName);
    const app = await openServices('state');
    const selected = await app.hooks.logs({ stack, phase, action });
    if (json) io.json(selected);
    else if (selected.length === 0) io.log(`${phase} of ${stack} has not run`);
    else if (action !== undefined) io.print(selected[0]?.text ?? '');
    else
      for (const entry of selected)
        io.print(`${io.paint('bold', `${entry.id} ${oneLine(entry.name)}`)}\n${entry.text}`);
    return EXIT.done;
  },
};
