// `windlass validate`: every mistake of the newest commit, with its place and its cure. Touches no state of a controller.
import { Fault } from '../../core/fault.ts';
import type { Surface } from '../../surface.ts';
import { type Command, textFlag, UsageError } from '../command.ts';
import { EXIT, exitOf } from '../exit.ts';
import type { Io } from '../io.ts';
import { countDiagnostics, formatDiagnostic, inReadingOrder, plural } from '../views/diagnostic.ts';
import { formatFault } from '../views/fault.ts';
import { oneLine } from '../views/table.ts';

const MAX_PATHS_SHOWN = 3;

export const command: Command = {
  words: ['validate'],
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
    if (path !== undefined && source !== undefined) throw new UsageError('either a PATH or --source, not both');
    const worktree = flags['worktree'] === true;
    if (worktree && flags['ref'] !== undefined) throw new UsageError('either --worktree or --ref, not both');
    const instead = path === undefined ? {} : { source: path, ref: textFlag(flags, 'ref') ?? 'HEAD' };
    const { surface: desk } = await open('snapshot', instead);
    // Before validating, so that the hint also appears in a repository that has no commit yet.
    const ignored = worktree ? [] : await warnAboutUncommitted(io, desk);
    const { at, diagnostics, faults } = await desk.validate();
    const sorted = inReadingOrder(diagnostics);
    if (json)
      io.json({
        revision: at.revision.commit,
        stacks: at.fleet.stacks.size + at.fleet.broken.size,
        ...(worktree ? { worktree } : {}),
        ...(ignored.length > 0 ? { ignoredUncommitted: ignored } : {}),
        diagnostics: sorted,
        faults: faults.map(({ code, message, help }) => ({ code, message, help })),
      });
    else for (const one of sorted) io.data(`${formatDiagnostic(io, one)}\n`);
    // The same refusal of the world (no engine, no Compose) is said once, not once a stack.
    const said = new Map(faults.map((one) => [`${one.code} ${one.message}`, one]));
    for (const one of said.values()) io.words(formatFault(io.inWords, one));
    io.words(
      `${plural(at.fleet.stacks.size + at.fleet.broken.size, 'stack')}: ${countDiagnostics(diagnostics)}${faults.length > 0 ? `, ${faults.length} could not be checked` : ''}`,
    );
    if (diagnostics.some((one) => one.severity === 'error')) return EXIT.usage;
    const [first] = faults;
    return first ? exitOf(first) : EXIT.done;
  },
};

async function warnAboutUncommitted(io: Io, app: Surface): Promise<readonly string[]> {
  try {
    const paths = (await app.house.source.listUncommitted?.()) ?? [];
    const shown = oneLine(paths.slice(0, MAX_PATHS_SHOWN).join(', ')) + (paths.length > MAX_PATHS_SHOWN ? ', …' : '');
    if (paths.length > 0)
      io.words(
        `warning: ignored ${plural(paths.length, 'uncommitted change')} (${shown}); use --worktree to check the working tree`,
      );
    return paths;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    io.words(`warning: ignored any uncommitted changes: ${error.message}`);
    return [];
  }
}
