// `windlass diff`: compares the desired and observed state of one stack, field by field.
import { formatStackDiff } from '../../../core/plan/format.ts';
import { sortDiagnosticsByPosition } from '../../../core/spec/diagnostic.ts';
import type { Command } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { formatDiagnostic } from '../../views/diagnostic.ts';
import { formatFault } from '../../views/fault.ts';
import { formatMountedFiles } from '../../views/file-diff.ts';
import { describePlannedRollback, paintDiff } from '../../views/plan.ts';

export const command: Command = {
  path: ['diff'],
  summary: 'compare a stack in git with what is running',
  details:
    'Also shows the lines of mounted text files that changed in git, with secrets masked. Exits with 2 if there are differences.',
  usage: 'STACK',
  example: 'windlass diff shop',
  arity: [1, 1],
  remote: true,
  async run({ io, json, args: [stack = ''], openServices }) {
    const { result, details } = await (await openServices('state')).deployments.diff({ stack, withFiles: !json });
    const { evaluation, files, rollback } = details;
    if (json && result) io.json(result);
    if (evaluation.kind === 'invalid') {
      for (const diagnostic of sortDiagnosticsByPosition(evaluation.diagnostics))
        io.log(formatDiagnostic(io.stderrPainter, diagnostic));
      return EXIT.usage;
    }
    const diff = evaluation.kind === 'refused' ? evaluation.evaluated?.diff : evaluation.diff;
    if (rollback && !json) io.print(`${stack}: ${describePlannedRollback(stack, rollback).join('\n    ')}`);
    const isDescribed = rollback && diff?.changes.length === 0 && diff.warnings.length === 0;
    if (diff && !json && !isDescribed) io.print(paintDiff(io, formatStackDiff(diff)).join('\n'));
    if (files) for (const line of formatMountedFiles(io, files)) io.print(line);
    if (evaluation.kind === 'refused') {
      io.log(formatFault(io.stderrPainter, evaluation.fault, { stack }));
      return toExitCode(evaluation.fault);
    }
    return evaluation.diff.changes.length > 0 ? EXIT.changes : EXIT.done;
  },
};
