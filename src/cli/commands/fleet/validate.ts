// `windlass validate`: reports every validation error in the latest commit, without touching a controller's state.

import type { App } from '../../../app/app.ts';
import { Fault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import { sortDiagnosticsByPosition } from '../../../core/spec/diagnostic.ts';
import { type Command, textFlag, UsageError } from '../../command.ts';
import { EXIT, toExitCode } from '../../exit-codes.ts';
import type { Io } from '../../io.ts';
import { formatDiagnostic, formatDiagnosticCounts } from '../../views/diagnostic.ts';
import { formatFault } from '../../views/fault.ts';
import { oneLine } from '../../views/table.ts';

const MAX_PATHS_SHOWN = 3;

export const command: Command = {
  path: ['validate'],
  summary: 'check every document and Compose file',
  usage: '[PATH]',
  example: 'windlass validate .',
  arity: [0, 1],
  flags: {
    worktree: { type: 'boolean', help: 'check the working tree, uncommitted files included, instead of the commit' },
  },
  async run({ io, json, flags, args, open }) {
    const [path] = args;
    const source = textFlag(flags, 'source');
    if (path !== undefined && source !== undefined) throw new UsageError('specify either PATH or --source, not both');
    const worktree = flags['worktree'] === true;
    if (worktree && flags['ref'] !== undefined) throw new UsageError('specify either --worktree or --ref, not both');
    const overrides = path === undefined ? {} : { source: path, ref: textFlag(flags, 'ref') ?? 'HEAD' };
    const { app } = await open('snapshot', overrides);
    // Before validating, so that the hint also appears in a repository that has no commit yet.
    const ignored = worktree ? [] : await warnAboutUncommitted(io, app);
    const { snapshot, diagnostics, faults } = await app.validate();
    const sorted = sortDiagnosticsByPosition(diagnostics);
    if (json)
      io.json({
        revision: snapshot.revision.commit,
        stacks: snapshot.fleet.stacks.size + snapshot.fleet.broken.size,
        ...(worktree ? { worktree } : {}),
        ...(ignored.length > 0 ? { ignoredUncommitted: ignored } : {}),
        diagnostics: sorted,
        faults: faults.map(({ code, message, help }) => ({ code, message, help })),
      });
    else for (const diagnostic of sorted) io.print(`${formatDiagnostic(io, diagnostic)}\n`);
    // Print a fault that affects every stack, such as a missing Compose plugin, only once.
    const uniqueFaults = new Map(faults.map((fault) => [`${fault.code} ${fault.message}`, fault]));
    for (const fault of uniqueFaults.values()) io.log(formatFault(io.stderrPainter, fault));
    io.log(
      `${plural(snapshot.fleet.stacks.size + snapshot.fleet.broken.size, 'stack')}: ${formatDiagnosticCounts(diagnostics)}${faults.length > 0 ? `, ${faults.length} could not be checked` : ''}`,
    );
    if (diagnostics.some((diagnostic) => diagnostic.severity === 'error')) return EXIT.usage;
    const [first] = faults;
    return first ? toExitCode(first) : EXIT.done;
  },
};

async function warnAboutUncommitted(io: Io, app: App): Promise<readonly string[]> {
  try {
    const paths = (await app.deps.source.listUncommitted?.()) ?? [];
    const shown = oneLine(paths.slice(0, MAX_PATHS_SHOWN).join(', ')) + (paths.length > MAX_PATHS_SHOWN ? ', …' : '');
    if (paths.length > 0)
      io.log(
        `warning: ignored ${plural(paths.length, 'uncommitted change')} (${shown}); use --worktree to check the working tree`,
      );
    return paths;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    io.log(`warning: ignored any uncommitted changes: ${error.message}`);
    return [];
  }
}
