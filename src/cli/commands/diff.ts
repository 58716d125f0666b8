// `windlass diff`: compares the desired and observed state of one stack, field by field.
import { formatStackDiff } from '../../core/plan/format.ts';
import type { Command } from '../command.ts';
import { EXIT, exitOf } from '../exit.ts';
import { formatDiagnostic, inReadingOrder } from '../views/diagnostic.ts';
import { formatFault } from '../views/fault.ts';
import { paintMarks } from '../views/plan.ts';

export const command: Command = {
  words: ['diff'],
  summary: 'compare a stack in git with what is running',
  details: 'Exits with 2 if they differ.',
  usage: 'STACK',
  example: 'windlass diff shop',
  arity: [1, 1],
  async run({ io, json, args, surface: openApp }) {
    const app = await openApp('state');
    const result = await app.diff(args[0] ?? '');
    if (result.kind === 'invalid') {
      if (json) io.json({ stack: result.name, diagnostics: result.diagnostics });
      for (const diagnostic of inReadingOrder(result.diagnostics)) io.words(formatDiagnostic(io.inWords, diagnostic));
      return EXIT.usage;
    }
    const diff = result.kind === 'judged' ? result.diff : result.judged?.diff;
    if (diff) {
      if (json) io.json(diff);
      else io.data(paintMarks(io, formatStackDiff(diff)).join('\n'));
    }
    if (result.kind === 'refused') {
      io.words(formatFault(io.inWords, result.fault, { stack: result.name }));
      return exitOf(result.fault);
    }
    return result.diff.changes.length > 0 ? EXIT.changes : EXIT.done;
  },
};
