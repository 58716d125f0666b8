// `windlass backups drill`: tests that an archive can be restored.

import { oneLine } from '../../../core/escape-text.ts';
import { type Command, verboseFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { withHiddenSteps } from '../../transfer-line.ts';
import { formatElapsed } from '../../views/status.ts';

export const drill: Command = {
  path: ['backups', 'drill'],
  summary: 'test that the latest archive of a stack restores',
  details: 'Restores the archive as an isolated temporary stack, runs its `test` hooks and then removes that stack.',
  usage: 'STACK',
  example: 'windlass backups drill shop',
  arity: [1, 1],
  drains: true,
  flags: { verbose: verboseFlag('every step of a drill that passes') },
  async run(context) {
    const { io, json, flags, args, openApp } = context;
    const app = await openApp();
    const result = await withHiddenSteps(context, (call) => app.backups.drill({ stack: args[0] ?? '' }, call));
    // A script reads the full ID from this line.
    const archive = Number.isFinite(io.width) && !flags['verbose'] ? result.archive.slice(0, 12) : result.archive;
    if (json) io.json(result);
    else io.print(`${archive}: ${result.outcome} in ${formatElapsed(result.durationMs)}: ${oneLine(result.message)}`);
    if (result.outcome === 'inconclusive') return EXIT.inconclusive;
    return result.outcome === 'verified' ? EXIT.done : EXIT.failed;
  },
};
