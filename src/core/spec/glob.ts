// Matches globs: `*` and `?` within a name, `**` across folders. As in a shell, wildcards do not match a leading dot.

/** Matches the whole name against `*` and `?`, which here match any character, even a slash or a leading dot. */
export function matchesWildcards(pattern: string, name: string): boolean {
  // Backtracking only to the last star is linear in practice and never exponential.
  let patternIndex = 0;
  let star = -1;
  let mark = 0;
  let index = 0;
  while (index < name.length) {
    const wanted = pattern[patternIndex];
    if (wanted === '*') {
      star = patternIndex++;
      mark = index;
    } else if (wanted === '?' || wanted === name[index]) {
      patternIndex++;
      index++;
    } else if (star >= 0) {
      patternIndex = star + 1;
      index = ++mark;
    } else return false;
  }
  while (pattern[patternIndex] === '*') patternIndex++;
  return patternIndex === pattern.length;
}

const matchName = (pattern: string, name: string): boolean =>
  (!name.startsWith('.') || pattern.startsWith('.')) && matchesWildcards(pattern, name);

/** `failed` memoizes mismatches, which limits the cost of several `**` to pattern length × path length. */
function matchParts(
  pattern: readonly string[],
  parts: readonly string[],
  patternIndex: number,
  partIndex: number,
  failed: Set<number> | null,
): boolean {
  if (patternIndex === pattern.length) return partIndex === parts.length;
  const key = patternIndex * (parts.length + 1) + partIndex;
  if (failed?.has(key)) return false;
  const name = parts[partIndex];
  const wanted = pattern[patternIndex] ?? '';
  const matched =
    wanted === '**'
      ? matchParts(pattern, parts, patternIndex + 1, partIndex, failed) ||
        (name !== undefined && !name.startsWith('.') && matchParts(pattern, parts, patternIndex, partIndex + 1, failed))
      : name !== undefined &&
        matchName(wanted, name) &&
        matchParts(pattern, parts, patternIndex + 1, partIndex + 1, failed);
  if (!matched) failed?.add(key);
  return matched;
}

const split = (path: string): string[] => path.split('/').filter((part) => part !== '' && part !== '.');

const matchSplitPath = (glob: string, parts: readonly string[]): boolean =>
  matchParts(split(glob), parts, 0, 0, glob.includes('**') ? new Set() : null);

/** An empty `path` is the root. A leading `./` and a trailing `/` are ignored. */
export function matchGlob(glob: string, path: string): boolean {
  return matchSplitPath(glob, split(path));
}

/** Applies the globs in order. A glob that starts with `!` excludes earlier matches. */
export function matchGlobs(globs: readonly string[], path: string): boolean {
  const parts = split(path);
  let matched = false;
  for (const glob of globs) {
    if (glob.startsWith('!')) matched = matched && !matchSplitPath(glob.slice(1), parts);
    else matched = matched || matchSplitPath(glob, parts);
  }
  return matched;
}
