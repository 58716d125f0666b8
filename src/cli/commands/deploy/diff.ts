// `windlass diff`: compares the desired and observed state of one stack, field by field.
import { formatStackDiff } from '../../../core/plan/format.ts';
import { sortDiagnosticsByPosition } from '../../../core/spec/diagnostic.ts';
import type { Command } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatFault } from '../../views/fault.ts';
import { formatMountedFiles } from '../../views/file-diff.ts';
import { paintDiff } from '../../views/plan.ts';

export const command: Command = {
  path: ['diff'],
  summary: 'compare a stack in git with what is running',
  details:
    'Also shows the lines of mounted text files that changed in git, with secrets masked. Exits with 2 if there are differences.',
  usage: 'STACK',
  example: 'windlass diff shop',
  arity: [1, 1],
  async run({ io, json, args, openApp }) {
    const app = await openApp('state');
    const result = await app.diff(args[0] ?? '');
    if (result.kind === 'invalid') {
      if (json) io.json({ stack: result.name, diagnostics: result.diagnostics });
      for (const diagnostic of sortDiagnosticsByPosition(result.diagnostics))
        io.log(formatDiagnostic(io.stderrPainter, diagnostic));
      return EXIT.usage;
    }
    const diff = result.kind === 'judged' ? result.diff : result.evaluated?.diff;
    if (diff) {
      if (json) io.json(diff);
      else io.print(paintDiff(io, formatStackDiff(diff)).join('\n'));
    }
    const evaluated = result.kind === 'refused' ? result.evaluated : result;
    if (evaluated && !json) for (const line of formatMountedFiles(io, await app.diffFiles(evaluated))) io.print(line);
    if (result.kind === 'refused') {
      io.log(formatFault(io.stderrPainter, result.fault, { stack: result.name }));
      return toExitCode(result.fault);
    }
    return result.diff.changes.length > 0 ? EXIT.changes : EXIT.done;
  },
};
