// Matches case-sensitive OpenSSH patterns: `*`, `?`, and lists with `!` negation.

/** Matches the whole text in O(text × pattern) time, without exponential backtracking. */
function matchesSshPattern(text: string, pattern: string): boolean {
  let textIndex = 0;
  let patternIndex = 0;
  let starIndex = -1;
  let resumeIndex = 0;
  while (textIndex < text.length) {
    const character = pattern[patternIndex];
    if (character === '*') {
      starIndex = patternIndex++;
      resumeIndex = textIndex;
    } else if (character !== undefined && (character === '?' || character === text[textIndex])) {
      patternIndex++;
      textIndex++;
    } else if (starIndex >= 0) {
      patternIndex = starIndex + 1;
      textIndex = ++resumeIndex;
    } else {
      return false;
    }
  }
  while (pattern[patternIndex] === '*') patternIndex++;
  return patternIndex === pattern.length;
}

/** Returns true if at least one pattern matches and no negated pattern does. */
export function matchesSshPatternList(text: string, patterns: readonly string[]): boolean {
  let matches = false;
  for (const pattern of patterns) {
    if (pattern.startsWith('!')) {
      if (matchesSshPattern(text, pattern.slice(1))) return false;
    } else if (matchesSshPattern(text, pattern)) {
      matches = true;
    }
  }
  return matches;
}

/** Returns true if the pattern has no wildcard or negation. */
export function isLiteral(pattern: string): boolean {
  return pattern !== '' && !pattern.startsWith('!') && !/[*?]/.test(pattern);
}
