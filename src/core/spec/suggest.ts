// Suggests corrections for misspelled names.

/**
 * Counts the insertions, deletions, substitutions and adjacent swaps between two words. It stops counting above
 * `limit`.
 */
function editDistance(from: string, to: string, limit: number): number {
  if (Math.abs(from.length - to.length) > limit) return limit + 1;
  let before: number[] = [];
  let last = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (let row = 1; row <= from.length; row++) {
    const next = [row];
    let rowMinimum = row;
    for (let column = 1; column <= to.length; column++) {
      const same = from[row - 1] === to[column - 1];
      let cost = Math.min(
        (last[column] ?? 0) + 1,
        (next[column - 1] ?? 0) + 1,
        (last[column - 1] ?? 0) + (same ? 0 : 1),
      );
      if (row > 1 && column > 1 && from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1])
        cost = Math.min(cost, (before[column - 2] ?? 0) + 1);
      next.push(cost);
      rowMinimum = Math.min(rowMinimum, cost);
    }
    if (rowMinimum > limit) return limit + 1;
    before = last;
    last = next;
  }
  return last[to.length] ?? limit + 1;
}

const normalize = (word: string): string => word.toLowerCase().replace(/[-_ .]/g, '');

/** Returns the closest known word, or null if none is close. Case and separators such as `-` and `_` are ignored. */
export function findClosestMatch(word: string, known: Iterable<string>): string | null {
  const wanted = normalize(word.slice(0, 100));
  const limit = Math.max(1, Math.floor(wanted.length / 3));
  let best: string | null = null;
  let bestDistance = limit + 1;
  for (const candidate of known) {
    const distance = editDistance(wanted, normalize(candidate), limit);
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

/** Returns a `help` field to spread into a diagnostic, or an empty object if there is no suggestion. */
export function didYouMean(word: string, known: Iterable<string>): { help?: string } {
  const found = findClosestMatch(word, known);
  return found === null ? {} : { help: `did you mean \`${found}\`?` };
}

/** Joins names with commas and truncates a long list. */
export function formatNameList(names: readonly string[], limit = 48): string {
  const shown = names.slice(0, limit).join(', ');
  return names.length > limit ? `${shown}, … (${names.length} in total)` : shown;
}
