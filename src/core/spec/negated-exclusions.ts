// A `!` at the start of an exclusion looks like the exception of a .gitignore, but is none. The other globs of its list,
// such as `*`, would then leave out the very data that it was meant to keep.
import type { Diagnostic, Place } from './diagnostic.ts';

interface Exclusions {
  readonly exclude?: Readonly<Record<string, readonly string[]>>;
  readonly volumes?: { readonly exclude?: readonly string[] };
}
type Path = readonly (string | number)[];

export const EXCLUDE_NEGATED = 'EXCLUDE_NEGATED';

const isNegated = (glob: string): boolean => glob.startsWith('!');

/** The diagnostics are warnings, so that a stack that is deployed or archived with such a list still loads. */
export function checkNegatedExclusions(
  { exclude = {}, volumes }: Exclusions,
  place: (path: Path) => Place,
): readonly Diagnostic[] {
  const check = (path: readonly string[], globs: readonly string[] = []): readonly Diagnostic[] =>
    globs.flatMap((glob, index) => {
      if (!isNegated(glob)) return [];
      return {
        severity: 'warning',
        code: EXCLUDE_NEGATED,
        summary: `\`${glob}\` in \`${path.join('.')}\` makes no exception, so backups ignore that whole list`,
        help: `remove it, and narrow the other globs to what you want to leave out; for a name that starts with \`!\`, put \`./\` before it`,
        place: place([...path, index]),
      };
    });
  return [
    ...Object.entries(exclude).flatMap(([source, globs]) => check(['exclude', source], globs)),
    ...check(['volumes', 'exclude'], volumes?.exclude),
  ];
}

/** `validate`, and a commit that adds such an exclusion, fail for it. */
export const refuseNegation = (diagnostic: Diagnostic): Diagnostic =>
  diagnostic.code === EXCLUDE_NEGATED ? { ...diagnostic, severity: 'error' } : diagnostic;

export function dropNegatedLists<Settings extends Exclusions>(settings: Settings): Settings {
  const { exclude, volumes } = settings;
  const { exclude: optOuts, ...included } = volumes ?? {};
  const lists = Object.entries(exclude ?? {}).filter(([, globs]) => !globs.some(isNegated));
  return {
    ...settings,
    ...(exclude && { exclude: Object.fromEntries(lists) }),
    ...(optOuts?.some(isNegated) && { volumes: included }),
  };
}
