// Warns of the globs in `backup.exclude` that are valid, but do not mean what their author probably expects.
import { parseExcludeGlob, trimExcludeGlob } from '../archive/exclude-glob.ts';
import type { Diagnostic, Place } from './diagnostic.ts';

interface Pitfall {
  readonly appliesTo: (glob: string) => boolean;
  readonly problem: string;
  readonly help: string;
}

const matching =
  (pattern: RegExp) =>
  (glob: string): boolean =>
    pattern.test(glob);

const PITFALLS: readonly Pitfall[] = [
  {
    appliesTo: (glob) => parseExcludeGlob(glob) === null,
    problem: 'matches nothing: no path has an empty name or the name `.`',
    help: 'remove the extra `/` or `./`; to leave out the whole volume, list it in `backup.volumes.exclude`',
  },
  {
    // At the end, `**` means what it seems to, because a matching folder is excluded with its contents.
    appliesTo: (glob) => /\*\*(?!\**$)/.test(trimExcludeGlob(glob)),
    problem: 'matches at one depth only: `**` means the same as `*` here',
    help: 'write one glob for each depth, such as `*.log`, `*/*.log` and `*/*/*.log`',
  },
  {
    // Windows calls its wastebasket `$RECYCLE.BIN`, and Office starts the names of lock files with `~$`.
    appliesTo: matching(/\$\{|(?<!~)\$(?!RECYCLE\.BIN|Recycle\.Bin)[A-Za-z_]/),
    problem: 'is matched as it is written: variables are not expanded here',
    help: 'write the path itself; for a name that contains `$`, write `[$]`',
  },
  {
    appliesTo: matching(/^~\//),
    problem: 'matches only in a folder that is named `~`',
    help: 'write the path relative to the root of the volume or folder',
  },
  {
    appliesTo: matching(/(?<!\[)\{[^{}]*,[^{}]*\}/),
    problem: 'is matched with its braces: they do not list alternatives here',
    help: 'write one glob for each alternative; for a name that contains `{`, write `[{]`',
  },
  {
    appliesTo: matching(/(?:^| )# /),
    problem: 'is matched with its `#`, which starts no comment here',
    help: 'move the comment out of the quotes; for a name that contains `#`, write `[#]`',
  },
  {
    appliesTo: matching(/^ | $/),
    problem: 'matches only names that have the space at its start or end',
    help: 'remove the space; for a name that has it, write `[ ]`',
  },
  {
    appliesTo: (glob) => /\[[^\]]*\P{ASCII}[^\]]*\]/u.test(glob.replaceAll('[[]', '')),
    problem: 'cannot match a character outside ASCII with its brackets, which match one byte',
    help: 'write one glob for each spelling; for a name that contains `[`, write `[[]`',
  },
];

export function checkExcludeGlobs(
  exclude: Readonly<Record<string, readonly string[]>> | undefined,
  place: (path: readonly (string | number)[]) => Place,
): readonly Diagnostic[] {
  return Object.entries(exclude ?? {}).flatMap(([source, globs]) =>
    globs.flatMap((glob, index): readonly Diagnostic[] => {
      const pitfall = PITFALLS.find(({ appliesTo }) => appliesTo(glob));
      if (!pitfall) return [];
      const summary = `\`${glob}\` in \`exclude\` ${pitfall.problem}`;
      const { help } = pitfall;
      return [
        { severity: 'warning', code: 'EXCLUDE_MISLEADING', summary, help, place: place(['exclude', source, index]) },
      ];
    }),
  );
}
