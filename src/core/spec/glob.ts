// Matches globs: `*` and `?` within a name, `**` across folders. As in a shell, wildcards do not match a leading dot.

function matchName(pattern: string, name: string): boolean {
  if (name.startsWith('.') && !pattern.startsWith('.')) return false;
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

/** `failed` memoizes mismatches, which limits the cost of several `**` to pattern length × path length. */
function matchParts(
  pattern: readonly string[],
  parts: readonly string[],
  patternIndex: number,
  partIndex: number,
  failed: Set<string>,
): boolean {
  if (patternIndex === pattern.length) return partIndex === parts.length;
  const key = `${patternIndex} ${partIndex}`;
  if (failed.has(key)) return false;
  const name = parts[partIndex];
  const wanted = pattern[patternIndex] ?? '';
  const matched =
    wanted === '**'
      ? matchParts(pattern, parts, patternIndex + 1, partIndex, failed) ||
        (name !== undefined && !name.startsWith('.') && matchParts(pattern, parts, patternIndex, partIndex + 1, failed))
      : name !== undefined &&
        matchName(wanted, name) &&
        matchParts(pattern, parts, patternIndex + 1, partIndex + 1, failed);
  if (!matched) failed.add(key);
  return matched;
}

const split = (path: string): string[] => path.split('/').filter((part) => part !== '' && part !== '.');

/** An empty `path` is the root. A leading `./` and a trailing `/` are ignored. */
export function matchGlob(glob: string, path: string): boolean {
  return matchParts(split(glob), split(path), 0, 0, new Set());
}

/** Applies the globs in order. A glob that starts with `!` excludes earlier matches. */
export function matchGlobs(globs: readonly string[], path: string): boolean {
  let matched = false;
  for (const glob of globs) {
    if (glob.startsWith('!')) matched = matched && !matchGlob(glob.slice(1), path);
    else matched = matched || matchGlob(glob, path);
  }
  return matched;
}
