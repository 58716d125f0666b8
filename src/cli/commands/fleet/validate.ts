// `windlass validate`: reports every validation error in the latest commit, without touching a controller's state.

import { plural } from '../../../core/plural.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, textFlag } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import { formatDiagnostic, formatDiagnosticCounts } from '../../views/diagnostic.ts';
import { formatFault } from '../../views/fault.ts';

export const command: Command = {
  path: ['validate'],
  summary: 'check every document and Compose file',
  usage: '[PATH]',
  example: 'windlass validate .',
  arity: [0, 1],
  flags: {
    worktree: { type: 'boolean', help: 'check the working tree, uncommitted files included, instead of the commit' },
  },
  async run({ io, json, flags, args, open, call }) {
    const [path] = args;
    const source = textFlag(flags, 'source');
    if (path !== undefined && source !== undefined) throw new UsageError('specify either PATH or --source, not both');
    const worktree = flags['worktree'] === true;
    if (worktree && flags['ref'] !== undefined) throw new UsageError('specify either --worktree or --ref, not both');
    const overrides = path === undefined ? {} : { source: path, ref: textFlag(flags, 'ref') ?? 'HEAD' };
    const { app } = await open('snapshot', overrides);
    const { result, details: faults } = await app.stacks.validate({ worktree }, call);
    const { diagnostics } = result;
    if (json) io.json(result);
    else for (const diagnostic of diagnostics) io.print(`${formatDiagnostic(io, diagnostic)}\n`);
    // Print a fault that affects every stack, such as a missing Compose plugin, only once.
    const uniqueFaults = new Map(faults.map((fault) => [`${fault.code} ${fault.message}`, fault]));
    for (const fault of uniqueFaults.values()) io.log(formatFault(io.stderrPainter, fault));
    io.log(
      `${plural(result.stacks, 'stack')}: ${formatDiagnosticCounts(diagnostics)}${faults.length > 0 ? `, ${faults.length} could not be checked` : ''}`,
    );
    if (diagnostics.some((diagnostic) => diagnostic.severity === 'error')) return EXIT.usage;
    const [first] = faults;
    return first ? toExitCode(first) : EXIT.done;
  },
};
