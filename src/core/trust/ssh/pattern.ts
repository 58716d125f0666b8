// Matches case-sensitive OpenSSH patterns: `*`, `?`, and lists with `!` negation.
import { matchesWildcards } from '../../spec/glob.ts';

/** Returns true if at least one pattern matches and no negated pattern does. */
export function matchesSshPatternList(text: string, patterns: readonly string[]): boolean {
  let matches = false;
  for (const pattern of patterns) {
    if (pattern.startsWith('!')) {
      if (matchesWildcards(pattern.slice(1), text)) return false;
    } else if (matchesWildcards(pattern, text)) {
      matches = true;
    }
  }
  return matches;
}

/** Returns true if the pattern has no wildcard or negation. */
export function isLiteral(pattern: string): boolean {
  return pattern !== '' && !pattern.startsWith('!') && !/[*?]/.test(pattern);
}
